package resume

import "context"

// SharedSession is a connectors.Prepared whose session also serves other runs. A claim ends the session that its record
// names, and with it all those runs. So a run that ends takes the name out of its record.
type SharedSession interface {
	// Leave is called after Close, if the run has tried to claim the record with this key. It is the run's last
	// write. A failure costs the other runs an epoch, but no data.
	Leave(ctx context.Context, key, run string)
}
