package harness

import "testing"

// FormatPeers returns a Python that has independent readers and writers of Parquet, Avro, Protobuf and the
// wire format of schema registries.
func FormatPeers(t testing.TB) string {
	t.Helper()
	return PythonProgram(t, "format-peers-1", "python", "pyarrow==27.0.0", "duckdb==2.0.1", "pytz==2026.6", "fastavro==1.14.0",
		"confluent-kafka[avro,protobuf,json,schemaregistry]==2.16.2", "protobuf==7.37.1")
}
