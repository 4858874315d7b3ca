"""Compares mqbctl with confluent-kafka in both directions, and prints the number of equal keys and values."""

import json
import random
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import schemas
from confluent_kafka import Consumer, Message, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    SchemaRegistryClient,
    header_schema_id_serializer,
    prefix_schema_id_serializer,
)
from confluent_kafka.serialization import SerializationContext

MQBCTL, BROKER, REGISTRY, KIND, ID_IN, SEED, SCHEMAS, THEIRS, DECODED, PLAIN, OURS = sys.argv[1:]
RECORDS = 20
ROLES = ("key", "value")


def copy(source: str, destination: str) -> None:
    command = [MQBCTL, "copy", f"kafka://{BROKER}/{source}", f"kafka://{BROKER}/{destination}", "--drain"]
    subprocess.run(command, check=True, stdout=sys.stderr)


def consume(topic: str) -> Iterator[Message]:
    consumer = Consumer({"bootstrap.servers": BROKER, "group.id": topic, "enable.auto.commit": False})
    partition = TopicPartition(topic, 0, 0)
    consumer.assign([partition])
    for _ in range(consumer.get_watermark_offsets(partition, 60)[1]):
        yield consumer.poll(60)
    consumer.close()


def compare(what: str, got: object, want: object) -> int:
    if got != want:
        sys.exit(f"{what}:\n got {got!r}\nwant {want!r}")
    return 1


def produce() -> list[dict[str, Any]]:
    """Writes each record with the serializers and as JSON, and returns what its key and value are."""
    client, producer = SchemaRegistryClient({"url": REGISTRY}), Producer({"bootstrap.servers": BROKER})
    write_id = header_schema_id_serializer if ID_IN == "header" else prefix_schema_id_serializer
    conf = schemas.BY_TOPIC | {"schema.id.serializer": write_id}
    records = []
    for n in range(int(SCHEMAS)):
        case = f"case{n}"
        formats = {role: getattr(schemas, KIND)(client, case + role, conf) for role in ROLES}
        for _ in range(RECORDS):
            headers, record, encoded, plain = [("case", case)], {}, {}, {}
            for role, used in formats.items():
                native, spelled = used.make()
                record[role], plain[role] = (case, used, native, spelled), json.dumps(spelled)
                encoded[role] = used.serialize(native, SerializationContext(case, role, headers))
            producer.produce(THEIRS, headers=headers, **encoded)
            producer.produce(PLAIN, headers=[("case", case), ("__value_schema_id", "of an earlier hop")], **plain)
            records.append(record)
    producer.flush()
    return records


def main() -> None:
    random.seed(f"{SEED} {KIND} {ID_IN}")
    records = produce()

    step = f"|schema_registry?url={REGISTRY}"
    copy(THEIRS + step + "&keys=encoded", DECODED)
    step += "&subject=${metadata:case}-value&key.subject=${metadata:case}-key&id_in=" + ID_IN
    copy(PLAIN, OURS + step + ("&message=Main&key.message=Main" if KIND == "protobuf" else ""))

    equal = 0
    for record, theirs, decoded, ours in zip(records, consume(THEIRS), consume(DECODED), consume(OURS), strict=True):
        for role, (case, used, native, spelled) in record.items():
            header = f"__{role}_schema_id"
            compare(f"{case}: header after decoding", dict(decoded.headers()).get(header), None)
            compare(f"{case}: header", dict(ours.headers()).get(header), dict(theirs.headers()).get(header))
            equal += compare(f"{case}: decoded {role}", json.loads(getattr(decoded, role)()), spelled)
            context = SerializationContext(case, role, ours.headers())
            equal += compare(f"{case}: encoded {role}", used.deserialize(getattr(ours, role)(), context), native)
    print(equal)


main()
