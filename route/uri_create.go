package route

import (
	"fmt"
	"maps"
	"slices"
)

// addCreateKeys applies Copy.Create to an output.
func (p *uriParser) addCreateKeys(t EndpointType, config *node) {
	if t.CreateKeys == nil {
		p.fail(config.line, "", fmt.Sprintf("--create: the output %s can't create a table", t.Name), "remove --create")
	}

	uri := URIConfig{parser: p, config: config}
	for _, key := range slices.Sorted(maps.Keys(t.CreateKeys)) {
		needed := t.CreateKeys[key]
		if given, isSet := uri.Get(key); isSet && given != needed {
			p.fail(config.line, key, "--create sets it to "+needed, "remove one of them")
		}

		uri.SetDefault(key, needed)
	}
}
