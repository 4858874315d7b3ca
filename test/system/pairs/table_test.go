//go:build servers

// Package pairs proves the claims above at-least-once. For each pair of an input and an output, real
// nodes move records between real servers while the owner of the route is frozen and killed.
package pairs

import (
	"flag"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

var (
	all   = flag.Bool("all", false, "run all pairs, and not only the quick ones")
	write = flag.Bool("write", false, "write the rows of the pairs that ran into "+resultFile)
	tags  = flag.String("build", fleettest.Hooks, "the build tags of the nodes; with "+fleettest.NoFence+", pairs must fail")
)

func TestMain(m *testing.M) { harness.Main(m) }

// pair is a route that the storm runs.
type pair struct {
	input  input
	output output
}

func (p pair) name() string { return p.input.id + "-to-" + p.output.id }

// quickPairs run in every test. They have outputs of each kind: transaction, key, parts and sets of parts.
var quickPairs = []pair{
	{postgresCursor, toSQLite},
	{jetStream, toNATS},
	{changingTable, toEncryptedS3},
	{avroTopic, toLake},
}

var otherPairs = []pair{
	{csvFile, toAppendedFile},
	{csvFile, toSQS},
	{csvFile, toS3},
	{csvFile, toRedisKeys},
	{kafkaTopic, toMySQL},
	{kafkaTopic, toS3},
	{kafkaTopic, toMongoServer},
	{jetStream, toParts},
	{jetStream, toKafka},
	{amqpStream, toPostgres},
	{amqpStream, toParts},
	{redisLog, toPostgres},
	{redisLog, toParts},
	{objects, toPostgres},
	{objects, toParts},
	{static, toParts},
	{static, toMongoSet},
	{sequence, toPostgres},
	{sequence, toNATS},

	{postgresChanges, toS3},
	{postgresChanges, toKafka},
	{postgresChanges, toNATS},
	{postgresAll, toMariaDB},
	{postgresAll, toS3},
	{postgresSnapshot, toAppendedFile},
	{mysqlChanges, toParts},
	{mariadbChanges, toPostgres},
	{mariadbChanges, toSQS},
	{mysqlAll, toMongoSet},
	{mysqlAll, toParts},
	{mariadbSnapshot, toSQLite},

	{changingTable, toFolders},
	{postgresCursor, toMongoServer},
	{mysqlCursor, toKafka},
	{mariadbCursor, toAppendedFile},
	{sqliteCursor, toMySQL},
	{sqliteCursor, toNATS},
	{clickHouseCursor, toPostgres},
	{clickHouseCursor, toAppendedFile},
	{clickHouseCursor, toParts},

	{mongoAll, toPostgres},
	{mongoAll, toKafka},
	{mongoChanges, toMariaDB},
	{mongoChanges, toSQS},
	{mongoChanges, toS3},
	{mongoSnapshot, toMySQL},
	{mongoSnapshot, toAppendedFile},
	{mongoSnapshot, toParts},
	{changingCollection, toEncryptedS3},

	{sqsQueue, toPostgres},
	{sqsQueue, toMongoServer},
	{natsConsumer, toMySQL},
	{natsConsumer, toSQS},
	{natsConsumer, toRedisKeys},
	{redisGroup, toSQLite},
	{redisGroup, toMongoServer},
	{mongoQueue, toPostgres},
	{mongoQueue, toNATS},
	{queueTable, toMariaDB},
	{queueTable, toMongoServer},
}
