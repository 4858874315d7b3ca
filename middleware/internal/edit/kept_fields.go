package edit

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// This file implements deleteguard.FieldKeeper.

func (c *FieldList) FieldAfter(name string) (string, bool) {
	return name, !selectFields(c.Fields).touches(name)
}

func (c *SearchList) FieldAfter(name string) (string, bool) {
	return name, !searchFields(c.Fields).touches(name)
}

func (c *castConfig) FieldAfter(name string) (string, bool) {
	return name, !selectFields(keysOf(c.Types)).touches(name)
}

func (c *keepConfig) FieldAfter(name string) (string, bool) {
	return (&picker{walker{root: selectFields(c.Fields), removesOthers: true}}).nameAfter(name)
}

func (c *renameConfig) FieldAfter(name string) (string, bool) {
	after, ok := (&renamer{walker: walker{root: c.root}, renames: c.renames}).nameAfter(name)
	from, _ := c.TraceKey(route.KeyPart{Namespace: "payload", Name: name})

	return after, ok && (after != name || len(from) == 1)
}

func (c *setConfig) FieldAfter(name string) (string, bool) {
	return name, !slices.ContainsFunc(c.targets, func(t target) bool { return t.mayChange(route.KeyPart{Namespace: "payload", Name: name}) })
}

func (*setMetadataConfig) FieldAfter(name string) (string, bool)    { return name, true }
func (*removeMetadataConfig) FieldAfter(name string) (string, bool) { return name, true }
func (*setKeyConfig) FieldAfter(name string) (string, bool)         { return name, true }
func (*removeKeyConfig) FieldAfter(name string) (string, bool)      { return name, true }
func (*setTombstoneConfig) FieldAfter(name string) (string, bool)   { return name, true }
func (*onTombstoneConfig) FieldAfter(name string) (string, bool)    { return name, true }
