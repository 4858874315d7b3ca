package lease

import (
	"fmt"
	"time"
)

// Versions is the prefix of a route's Version keys.
func (k Keys) Versions(route string) string { return k.prefix + "versions/" + escapeName(route) + "/" }

// Version holds a Version. The keys sort by generation.
func (k Keys) Version(route string, generation uint64) string {
	return fmt.Sprintf("%s%020d", k.Versions(route), generation)
}

// FileRecords is the prefix of FileRecord.
func (k Keys) FileRecords() string { return k.prefix + "files/" }

// FileRecord holds a FileRecord. It outlasts the route.
func (k Keys) FileRecord(route string) string { return k.FileRecords() + escapeName(route) }

// Change says who gave a route its spec.
type Change struct {
	// Generation is the first one with that spec. A reset raises only the generation of the route.
	Generation uint64    `json:"generation"`
	By         string    `json:"by,omitempty"`
	At         time.Time `json:"at,omitzero"` // for display only
	Note       string    `json:"note,omitempty"`
}

// Version is an earlier spec of a route.
type Version struct {
	Change
	UID  string `json:"uid"`
	Spec string `json:"spec"`
}

// FileRecord remembers what the route files of the nodes have said about one route.
type FileRecord struct {
	// Salt is random, and part of each digest.
	Salt string `json:"salt"`
	// Contents are the definitions that the cluster has seen, the newest last.
	Contents []FileContent `json:"contents"`
	// Stamp is random, and changes whenever another content becomes the newest.
	Stamp string `json:"stamp"`
	// RefusedBy names the state of the route that has refused the newest content, or is "".
	RefusedBy string `json:"refused_by,omitempty"`
}

// FileContent has the digests of one definition of a route.
type FileContent struct {
	// Outline leaves out secrets and the values of variables. Spec covers them.
	Outline string `json:"outline"`
	Spec    string `json:"spec"`
}
