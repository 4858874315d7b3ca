//go:build servers

package mysql

// InUse returns the number of connections that are in use.
func (s *Store) InUse() int { return s.DB.Stats().InUse }
