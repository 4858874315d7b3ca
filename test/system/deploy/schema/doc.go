// Package schema checks the files in /deploy against the schemas of compose and Kubernetes. It is
// a separate module, to keep those dependencies out of the product's go.mod.
package schema
