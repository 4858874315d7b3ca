# The parts of make soak. Each runs alone as make soak-NAME. Keep each within 20 minutes on two cores.
CASE_PARTS := cases-1 cases-2 cases-3 cases-4
SOAK_PARTS := $(CASE_PARTS) bounds kills known-histories simulation panics outages load routes replica freezes stores brokers sqs files drop-folders logs wide programs outboxes verify audit copy query sync sync-storms odd-values switch clean-moves mysql-moves restores histories rules schemas migrations rows changes neighbors pairs packaging upgrade partitions deposed mirror lives age
SOAK_TEST = $(GO) test -tags servers,soak -vet=off -count 1 -timeout 0

.PHONY: soak list-soak rows pairs $(SOAK_PARTS:%=soak-%)

soak:
	@test/tools.sh check soak
	$(MAKE) --keep-going $(SOAK_PARTS:%=soak-%)

# The nightly workflow starts a job for each part.
list-soak:
	@echo $(SOAK_PARTS)

# The tests and cases behind //tier:soak. make soak-cases ONLY=kafka runs those of some packages.
.PHONY: soak-cases
soak-cases:
	$(GO) run ./test/suite -all -only '$(ONLY)' soak

$(CASE_PARTS:%=soak-%): soak-cases-%:
	$(GO) run ./test/suite -all -part $*/$(words $(CASE_PARTS)) soak

# The benchmarks that fail if something takes too long. They need the machine for themselves.
soak-bounds:
	$(SOAK_TEST) -p 1 -run '^$$' -bench '^BenchmarkBound[A-Z]' -benchtime 1x $$(grep -rl --include '*_test.go' '^func BenchmarkBound[A-Z]' . | xargs dirname | sort -u)

# Ten kills at each step of a write.
soak-kills:
	MQB_CRASH_ROUNDS=10 $(SOAK_TEST) -run 'TestKill|ThroughKills' ./test/system/e2e

# The fixed seeds of migrations, of which make test-all runs one for each source.
soak-known-histories:
	MQB_HISTORY_SEEDS=1-12 $(SOAK_TEST) -run 'TestHistories/(postgres|mariadb)$$' ./test/system/histories

# The cluster in simulation, with new seeds.
SECONDS ?= 600
soak-simulation:
	MQB_SIM_SECONDS=$(SECONDS) $(SOAK_TEST) -run TestSeeds ./test/simulation

# Panics in each kind of actor and message, in simulation.
soak-panics:
	MQB_SIM_COUNT=1000 $(SOAK_TEST) -run TestActorsPanic ./test/simulation

# Outages of the coordinator in simulation, with new seeds.
soak-outages:
	MQB_SIM_SECONDS=$(SECONDS) $(SOAK_TEST) -run TestOutages ./test/simulation

# An hour of noisy load on 100 simulated nodes, and a storm in which load moves partitions.
soak-load:
	MQB_LOAD_STRIKES=3 $(SOAK_TEST) -v -run 'TestAHundredNodes|WhileLoadMoves' ./cluster/plan ./test/system/e2e

# Generated routes in simulation, with new seeds.
soak-routes:
	MQB_SIM_SECONDS=$(SECONDS) $(SOAK_TEST) -run TestGeneratedRoutes ./test/simulation

# The sync engine in simulation, with new seeds.
soak-replica:
	MQB_SIM_SECONDS=$(SECONDS) $(SOAK_TEST) -run TestSyncs ./test/simulation

# Twenty freezes of a follower, of the leader and of a majority, with etcd and with raft.
soak-freezes:
	MQB_FREEZES=20 $(SOAK_TEST) -run 'TestFrozen(Etcd|Raft)|TestShortOutage' ./test/system/scenarios

# More histories of each checkpoint store.
soak-stores:
	$(SOAK_TEST) -count 20 -p 4 -run '^TestStore$$' ./checkpoint/...

# A long storm through each broker.
soak-brokers:
	MQB_STORM_MESSAGES=100000 $(SOAK_TEST) -run InAStorm $$(grep -rl 'InAStorm(' ./connectors | xargs dirname | sort -u | grep -v /aws)

# The stand-in for SQS is slow, so its storms are shorter.
soak-sqs:
	MQB_STORM_MESSAGES=25000 $(SOAK_TEST) -run InAStorm ./connectors/aws

# Large files and random schemas beside other programs, and a bucket with a million objects.
soak-files:
	$(SOAK_TEST) ./test/system/differential -all
	MQB_PARQUET_SEEDS=400 MQB_PARQUET_READ_SEEDS=200 MQB_CODEC_SEEDS=400 MQB_REGISTRY_SCHEMAS=40 $(SOAK_TEST) -skip 'TestFilesOfAllPrograms|TestOrdinarySizes' ./test/system/formats/...
	MQB_OBJECTS=1000000 $(SOAK_TEST) -run TestManyObjects ./connectors/objectstore

# Generated histories of a drop folder, with kills and freezes.
soak-drop-folders:
	MQB_DROP_HISTORIES=2000 MQB_DROP_SEED=$(SEED) $(SOAK_TEST) -run TestDropFolderHistories ./connectors/file

# Generated histories of rotated logs and of other files, with kills, freezes and new seeds.
# Two earlier releases then judge what mqb loads from the other files. That needs the git history.
soak-logs:
	MQB_LOG_HISTORIES=10000 MQB_LOG_SEED=$(SEED) MQB_EXPORT_HISTORIES=10000 MQB_EXPORT_SEED=$(SEED) \
		$(SOAK_TEST) -run 'Test(Log|Export)Histories' ./connectors/file/internal/filesource
	MQB_EXPORT_HISTORIES=100 MQB_EXPORT_SEED=$(SEED) $(SOAK_TEST) -v ./test/system/exports

# All types of Spark, pandas, polars and DuckDB, into PostgreSQL and into Parquet that all four read.
soak-programs:
	MQB_PROGRAMS_SEED=$(SEED) $(SOAK_TEST) -v -run TestFilesOfAllPrograms ./test/system/formats/programs

# Storms of Once, of the outboxes, and of changes into ClickHouse.
soak-outboxes:
	MQB_ONCE_CHARGES=10000 MQB_EVENT_STRIKES=20 MQB_OUTBOX_OUTAGE=1m MQB_CLICKHOUSE_STRIKES=12 $(SOAK_TEST) \
		-run 'InAStorm|TestASharedOutboxBridges|TestChangesReachClickHouseOnce' ./test/system/library ./test/system/seeds

# verify with a million rows, and between all systems. The large copies take turns, since each has a deadline.
soak-verify:
	MQB_VERIFY_ROWS=1000000 $(SOAK_TEST) -v -parallel 1 -run TestVerifyFindsAndRepairs ./test/system/dbsync
	MQB_VERIFY_PAIRS=all $(SOAK_TEST) -run TestVerifyIsClean ./test/system/dbsync

# Audits of a million rows during ten minutes of load, and then one changed row.
soak-audit:
	MQB_AUDIT_ROWS=1000000 MQB_AUDIT_LOAD=10m $(SOAK_TEST) -v -run TestTheAuditUnderLoad ./test/system/dbsync

# sync from other versions of PostgreSQL and MySQL, and with generated indexes and expressions.
# The test of the way back needs a source that is older than its target.
soak-sync:
	$(SOAK_TEST) -v -run 'TestOtherVersions|TestThousands' ./internal/replica/schema/pgschema
	MQB_ODD_ROUNDS=20 $(SOAK_TEST) -run TestMongoFinishKeeps ./test/system/dbsync
	MQB_SYNC_MYSQL8=1 $(SOAK_TEST) -run TestTranslated ./test/system/dbsync
	$(SOAK_TEST) -count 30 -run TestTranslatedExpressions ./test/system/dbsync
	$(SOAK_TEST) -run 'TestSidesOfMySQL|TestHealthFinds' ./test/system/dbsync
	MQB_SYNC_POSTGRES=18 $(SOAK_TEST) -run 'TestPostgres|TestTheCheck' -skip OnlyTheWayBackNeeds ./test/system/dbsync

# Values that only a lax MySQL accepts, through syncs in generated SQL modes.
soak-odd-values:
	MQB_ODD_ROUNDS=20 $(SOAK_TEST) -run TestOddValues ./test/system/dbsync

# Syncs on three nodes, in long storms.
SYNC_STORM = MQB_SYNC_STRIKES=10 MQB_SYNC_RATE=400 MQB_SYNC_BRANCHES=5 MQB_SYNC_READS=10 $(SOAK_TEST) -v -parallel 1
soak-sync-storms:
	$(SYNC_STORM) -run StaysBalanced ./test/system/dbsync/storm

# Moves of whole schemas between versions of MySQL, with more generated migrations.
soak-mysql-moves:
	$(SOAK_TEST) -run 'TestMySQLMoves(BetweenVersions|WithAKey)' ./test/system/dbsync

# Random tables from each database input that matches INPUTS.
TABLES ?= 200
SEED ?= $(shell date +%s)
soak-rows rows:
	MQB_ROWS_TABLES=$(TABLES) MQB_ROWS_SEED=$(SEED) $(SOAK_TEST) -parallel 6 -run 'TestRandomTables/$(INPUTS)' ./test/system/rows -all

# Generated changes, steps and outputs, with ten routes for each seed. Each target must equal a fresh copy.
CHANGE_SEEDS ?= 200
soak-changes:
	MQB_CHANGES_SEEDS=$(CHANGE_SEEDS) MQB_CHANGES_SEED=$(SEED) $(SOAK_TEST) -v -parallel 3 -run TestChangesEnd ./test/system/rows -all

# The same beside rival routes and other writers, into archives, and back into the source. Rows of others must stay.
NEIGHBOR_SEEDS ?= 100
soak-neighbors:
	MQB_CHANGES_SEEDS=$(NEIGHBOR_SEEDS) MQB_CHANGES_SEED=$(SEED) $(SOAK_TEST) -v -parallel 3 -run TestChangesSpare ./test/system/rows -all

# Random migrations through syncs and capture routes: 1,000 from PostgreSQL, and 750 from MySQL and MariaDB.
# On two cores, each of the five takes up to 20 minutes. HISTORIES=mysql:250 runs one.
HISTORIES := postgres:500 postgres18:500 mysql:250 mysql84:250 mariadb:250
soak-histories:
	status=0; for run in $(HISTORIES); do \
		MQB_HISTORY_SEEDS=$$(date +%s)000+$${run#*:} $(SOAK_TEST) -v -run "TestHistories/$${run%:*}$$" ./test/system/histories || status=1; \
	done; exit $$status

# All migrations of Wagtail, through a running and a stopped sync.
soak-migrations:
	$(SOAK_TEST) -v -run TestTheMigrationsOfWagtail ./test/system/histories

# The inputs and outputs that match PAIRS, frozen and killed. It writes docs/reference/generated/proven-pairs.md.
soak-pairs pairs:
	$(SOAK_TEST) -parallel 6 -run 'TestPairsInAStorm/$(PAIRS)' ./test/system/pairs -all -write

# A release as an archive, a .deb and an image, with compose and with the chart, which Kubernetes must accept.
# The first line needs no Docker: go install, an import and the unpacked .deb, all outside of the checkout.
soak-packaging:
	$(SOAK_TEST) -run TestInstall ./test/system/deploy
	$(SOAK_TEST) -run 'TestRelease|TestKubernetes' ./test/system/deploy

# Three nodes go from the last release to this one and back, under load. It needs the git history.
soak-upgrade:
	$(SOAK_TEST) -run Upgrade ./test/system/e2e

# 300 Kafka partitions on three nodes and three brokers, with kills, freezes, an upgrade and the way back.
soak-partitions:
	$(SOAK_TEST) -v -run TestManyKafkaPartitions ./test/system/e2e

# Nodes join, drain and die while a Kafka broker without its controller, or a MongoDB primary without its majority, still answers.
soak-deposed:
	$(SOAK_TEST) -v -run TestHandOffsBesideADeposed ./test/system/e2e

# 100 Kafka topics go through S3, and through a mirror with kills and freezes. Their consumer groups then move.
soak-mirror:
	$(SOAK_TEST) -v ./test/system/mirror

# 100 generated lives of a Kafka mirror. verify must agree with an outside client, and the route must warn of each loss.
soak-lives:
	MQB_LIVES=$(SEED)000+100 $(SOAK_TEST) -v ./test/system/lives

# A year in minutes. Only what docs/operation/age.md lists may grow, and its remedies must work.
AGE_ROUNDS ?= 20
soak-age:
	MQB_AGE_ROUNDS=$(AGE_ROUNDS) $(SOAK_TEST) -v ./test/system/age

# PostgreSQL 18, MySQL 8.4, MariaDB and MongoDB as sources that are restarted, restored or replaced by a replica.
soak-restores:
	MQB_SOURCE_RESTARTS=50 $(SOAK_TEST) -run TestRestarts ./test/system/dbsync/failover
	$(SOAK_TEST) -v ./test/system/restores

# First copies from the oldest PostgreSQL, and of ten million rows beside migrations and a frozen target.
soak-copy:
	MQB_SYNC_POSTGRES=13 $(SOAK_TEST) -run TestPostgresCopy ./test/system/dbsync
	MQB_COPY_BRANCHES=100 $(SOAK_TEST) -v -run '^$$' -bench LongestWait ./test/system/dbsync/storm

# Parquet of pandas, polars and DuckDB without flags: 200 columns of a million rows, 1,000 columns, and texts of 100 kB.
soak-wide:
	$(SOAK_TEST) -v -run TestOrdinarySizes ./test/system/formats/files

# The peak memory of copy --query into Parquet, with two and with twenty million rows.
soak-query:
	$(SOAK_TEST) -v -run TestTheMemoryOfAQuery ./cmd/mqbctl

# Moves with the whole PostgreSQL schema, after generated migrations.
FULL_SEEDS ?= 1-60
soak-schemas:
	MQB_FULL_SEEDS=$(FULL_SEEDS) $(SOAK_TEST) -run 'TestFullSchema(After|Catches)' ./test/system/dbsync

# sync switch there and back: under pgbench with ROWS accounts, with each kind of object between two versions, and killed at each step.
ROWS ?= 1000000
soak-switch:
	MQB_SWITCH_ROWS=$(ROWS) $(SOAK_TEST) -v -run TestASwitchPauses -bench PauseOfASwitch ./test/system/dbsync/storm
	$(SOAK_TEST) -run 'TestSwitch(KeepsEachKind|Survives)' ./test/system/dbsync

# Moves by the manual from PostgreSQL 13 to 17 into 18, with TLS and passwords. The owner's dump must have no trace of mqb.
soak-clean-moves:
	$(SOAK_TEST) -v -run TestAMoveFromEachVersion ./test/system/dbsync

# Syncs with filters and masks in 200 histories and two storms. No masked value may be in a target or a log.
soak-rules:
	MQB_HISTORY_RULES=1 $(MAKE) soak-histories HISTORIES='postgres:60 postgres18:60 mysql:40 mariadb:40'
	$(SYNC_STORM) -run TestRulesHold ./test/system/dbsync/storm
