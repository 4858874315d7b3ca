package harness

import (
	"slices"
	"testing"
)

// FormatPeers returns a Python that has independent readers and writers of Parquet, Avro, Protobuf and the
// wire format of schema registries.
func FormatPeers(t testing.TB) string {
	t.Helper()
	return PythonProgram(t, "format-peers-2", "python", "pyarrow==27.0.0", "duckdb==2.0.1", "pytz==2026.6", "fastavro==1.16.0",
		"confluent-kafka[avro,protobuf,json,schemaregistry]==2.16.2", "protobuf==7.37.1")
}

var framePackages = []string{
	"pandas==3.1.2", "numpy==2.6.0", "polars==2.2.0", "pyarrow==27.0.0", "duckdb==2.0.1", "pytz==2026.6", "psycopg[binary]==3.3.11",
}

// FramePeers returns a Python that has pandas, polars, pyarrow, DuckDB and psycopg.
func FramePeers(t testing.TB) string {
	t.Helper()
	return framePython(t, "frame-peers-2")
}

// SparkPeer is FramePeers with pyspark. Spark is large and slow, so use it only with the build tag soak.
func SparkPeer(t testing.TB) string {
	t.Helper()
	NeedPrograms(t, "java")
	return framePython(t, "spark-peer-2", "pyspark==4.3.0")
}

// framePython leaves compiling to the first import, because tests use few of the modules.
func framePython(t testing.TB, name string, packages ...string) string {
	t.Helper()
	return PythonProgram(t, name, "python", slices.Concat([]string{"--no-compile"}, framePackages, packages)...)
}
