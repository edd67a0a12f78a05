// Package postgresql holds the value types that the keeper exchanges with PostgreSQL; start with Observation. The
// packages below it are the only code that runs PostgreSQL's programs, sends it SQL or writes into its data
// directory. They execute and report; they never decide a role.
//
// The keeper works with three of them:
//
//   - postmaster controls the server process: start, stop, reload and promotion.
//   - client runs SQL on the local server and on its peers.
//   - datadir owns the files: control data, configuration, initdb, base backup, rewind and WAL.
//
// These build on proc (processes, utilities and sockets) and pgwire (the startup phase and
// authentication methods). conf and wal are pure and implement PostgreSQL's formats.
// pgtest simulates the three for tests.
package postgresql
