// Package apply turns updates, deletes and moved keys into statements, strictly in their order.
package apply
