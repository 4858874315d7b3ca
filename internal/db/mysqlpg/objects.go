package mysqlpg

import "context"

func (p *plan) listObjects(context.Context) error {
	p.list("views, triggers, routines and events", "were not compared", writeByHandFix)
	return nil
}
