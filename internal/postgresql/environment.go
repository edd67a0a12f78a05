package postgresql

import "stolon/internal/cluster"

// ServerCheck is the part of a cluster.Environment that needs no connection to each database.
type ServerCheck struct {
	// Collations is cluster.Environment.Collations.
	Collations map[string]string
	// Databases has all databases, the templates too.
	Databases []Database
	// Findings are about logins, and about the settings of roles and databases. Each either works or has an error.
	Findings []cluster.Finding
}

// Database is a row of pg_database.
type Database struct {
	// Name is as a login needs it, so it need not be valid UTF-8.
	Name string
	// Library is the library of its default collation, or "" if PostgreSQL sorts by itself.
	Library string
	// ServesClients is false for a template, and for a database that allows no connections.
	ServesClients bool
	// HasLimit reports that it has a connection limit, towards which a superuser's session counts too.
	HasLimit bool
}

// DatabaseCheck is the part of a cluster.Environment that concerns one database.
type DatabaseCheck struct {
	// Libraries are those of the collations that its objects use besides the default one.
	Libraries []string
	// Findings have no Database. Each either works or has an error.
	Findings []cluster.Finding
}
