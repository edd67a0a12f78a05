// Package postgresql holds the value types that the keeper exchanges with PostgreSQL; start with Observation. The
// packages below it are the only code that runs PostgreSQL's programs, sends it SQL or writes into its data
// directory. They execute and report; they never decide a role.
//
// The keeper works with these packages:
//
//   - postmaster controls the server process: start, stop, reload and promotion.
//   - commitguard has the library that the server loads, so that no cancellation ends a commit's wait for a standby.
//   - client runs SQL on the local server and on its peers.
//   - datadir reads the data directory, and writes its configuration files.
//   - provision creates or replaces the data directory: with initdb, a restore, a base backup or pg_rewind.
//   - pgwal reads pg_wal, fetches segments from the archive, and keeps the backlog of unarchived segments.
//   - upgrade changes the major version of the data.
//
// Those packages build on proc (processes, utilities and sockets) and pgwire (the startup phase of the protocol, and
// the authentication methods). conf, wal and tlsfile do no I/O, and implement PostgreSQL's formats and rules.
// internal/layout lists all files and directories that stolon adds to the data directory and beside it.
package postgresql
