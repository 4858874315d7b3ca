package httpbulk

import (
	"strconv"
	"sync"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
)

// knownReadings has the readings of the paths in configurations, which are needed for each item of an answer.
var knownReadings sync.Map

// at returns the value at a path, which is first read as a JSON pointer. "" names the whole value.
func at(value gjson.Result, text string) (found gjson.Result) {
	readings, ok := knownReadings.Load(text)
	if !ok {
		readings, _ = fieldpath.Readings(text, fieldpath.Pointer)
		knownReadings.Store(text, readings)
	}

	for _, path := range readings.([]fieldpath.Path) {
		found = value
		for _, step := range path {
			found = memberOf(found, step.Name)
		}

		if found.Exists() {
			break
		}
	}

	return found
}

func memberOf(value gjson.Result, name string) (found gjson.Result) {
	index := -1
	value.ForEach(func(key, member gjson.Result) bool {
		if index++; value.IsArray() && strconv.Itoa(index) == name || value.IsObject() && key.String() == name {
			found = member
		}

		return !found.Exists()
	})

	return found
}
