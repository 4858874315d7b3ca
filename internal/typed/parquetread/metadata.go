package parquetread

import (
	"slices"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed/arrowschema"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
	"github.com/mqbridge/mqb/message"
)

// writerMetadata has the keys and values of a footer that change what stored values mean.
type writerMetadata struct {
	arrowSchema, sparkSchema []byte
	sparkVersion, sparkZone  string
	isLegacy, isLegacyInt96  bool // see package sparkcalendar
	isGeoParquet             bool
}

// writerType is what the metadata adds to the Parquet type of a leaf.
type writerType struct {
	name string       // in the writer's words
	unit message.Unit // of an integer; for INT96, only its zone and precision count
	// isInt128 is for 16 bytes without an annotation. isSigned is for these, and for an INTERVAL.
	isInt128, isSigned bool
	// legacyZone is set for a date or an instant in Spark's legacy calendar.
	legacyZone *sparkcalendar.Zone
}

// unknownType describes numbers that no column may take for a time.
func unknownType(name string) writerType {
	return writerType{name: name, unit: message.Unit{Type: message.TypeOther}}
}

func (m *writerMetadata) readEntry(t *thriftReader) {
	var key string
	t.readStruct(func(field int) {
		switch {
		case field == 1:
			key = t.readString()
		case field != 2:
		case key == arrowschema.Key:
			t.readBytes(&m.arrowSchema)
		case key == sparkSchemaKey:
			t.readBytes(&m.sparkSchema)
		case key == sparkcalendar.VersionKey:
			m.sparkVersion = t.readString()
		case key == sparkcalendar.ZoneKey:
			m.sparkZone = t.readString()
		}
	})

	m.isGeoParquet = m.isGeoParquet || key == "geo"
	m.isLegacy = m.isLegacy || sparkcalendar.MarksLegacy(key, m.sparkVersion)
	m.isLegacyInt96 = m.isLegacyInt96 || sparkcalendar.MarksLegacyInt96(key, m.sparkVersion)
}

// applyMetadata gives the linked elements their writer's types. A file has both schemas if pyarrow has copied
// it from Spark. If one is damaged, any plain integer may have had a unit.
func (f *footer) applyMetadata(memory *budget) {
	defer memory.free(&f.metadata.sparkSchema)
	defer memory.free(&f.metadata.arrowSchema)

	isSparkValid, isArrowValid := f.applySparkSchema(), f.applyArrowSchema(memory)
	for _, e := range f.elements {
		if (!isSparkValid || !isArrowValid) && e.isInteger() && e.writer.name == "" {
			e.writer = unknownType("the file's metadata is damaged")
		}
	}

	f.applySparkCalendar()
}

// HasGeometry reports whether the file has shapes, whose coordinate system only the footer has.
func (r *reader) HasGeometry() bool {
	return r.footer.metadata.isGeoParquet || slices.ContainsFunc(r.footer.elements, func(e *element) bool {
		return e.logical.kind == logicalGeometry || e.logical.kind == logicalGeography
	})
}

func (e *element) isInteger() bool {
	return (e.physical == format.Int32 || e.physical == format.Int64) && (e.logical.kind == logicalNone || e.logical.kind == logicalInt)
}

// items returns the element of a list, or the key and the value of a map. It returns nil for other types.
func (e *element) items() []*element {
	switch {
	case len(e.children) != 1, e.logical.kind != logicalList && e.logical.kind != logicalMap:
		return nil
	case e.logical.kind == logicalList && hasTwoLevels(e):
		return e.children
	}

	return e.children[0].children
}

func (e *element) members() map[string]*element {
	byName := make(map[string]*element, len(e.children))
	for _, child := range e.children {
		byName[child.name] = child
	}

	return byName
}
