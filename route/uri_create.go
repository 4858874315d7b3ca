package route

import (
	"fmt"
	"maps"
	"slices"
)

// addCreateKeys applies Copy.Create to an output.
func (d *decoder) addCreateKeys(t EndpointType, config *node) {
	if t.CreateKeys == nil {
		d.failAt(config.line, 0, "", fmt.Sprintf("--create: the output %s can't create a table", t.Name), "remove --create")
	}

	uri := URIConfig{decoder: d, config: config}
	for _, key := range slices.Sorted(maps.Keys(t.CreateKeys)) {
		needed := t.CreateKeys[key]
		if given, isSet := uri.Get(key); isSet && given != needed {
			d.failAt(config.line, 0, key, "--create sets it to "+needed, "remove one of them")
		}

		uri.SetDefault(key, needed)
	}
}
