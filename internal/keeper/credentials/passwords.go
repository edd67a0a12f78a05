package credentials

// Passwords is a snapshot of the passwords of stolon's roles.
//
// An operator changes the password files one keeper at a time, but PostgreSQL knows only one password
// per role: the one that the master's keeper has read last. So a keeper whose passwords have changed
// alternates between the current and the previous ones for as long as its standby isn't streaming.
type Passwords struct {
	// Version counts the changes.
	Version int

	superuser, replication password
	usePrevious            bool
}

// password is a role's current password, and the previous one if it has changed.
type password struct{ current, previous string }

// pick returns the password to try.
func (p password) pick(usePrevious bool) string {
	if usePrevious && p.previous != "" {
		return p.previous
	}
	return p.current
}

// updated returns p with a new current password.
func (p password) updated(current string) password {
	if current == p.current {
		return p
	}
	return password{current: current, previous: p.current}
}
