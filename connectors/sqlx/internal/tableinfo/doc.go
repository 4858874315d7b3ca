// Package tableinfo describes the table of an output as its encoders need it, and notices when it is altered.
package tableinfo
