"""Random schemas with a reference. Each makes values in two forms: Python's, and the JSON that mqb uses."""

import base64
import datetime
import decimal
import json
import random
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

Maker = Callable[[], tuple[Any, Any]]
Field = descriptor_pb2.FieldDescriptorProto
BY_TOPIC = {"subject.name.strategy.type": "TOPIC"}


@dataclass
class Format:
    serialize: Any
    deserialize: Any
    make: Maker


def same(make: Callable[[], Any], spell: Callable[[Any], Any] = lambda value: value) -> Maker:
    return lambda: (value := make(), spell(value))


def integer(bits: int) -> int:
    most = 1 << (bits - 1)
    return random.choice([0, -1, -most, most - 1, random.randrange(-most, most)])


def instant() -> datetime.datetime:
    since = datetime.timedelta(microseconds=random.randrange(5 * 10**14) * 10 + 1)
    return datetime.datetime(1900, 1, 1, tzinfo=datetime.UTC) + since


BOOL = same(lambda: random.random() < 0.5)
INT = same(lambda: integer(32))
LONG = same(lambda: integer(64))
DOUBLE = same(lambda: random.uniform(-1, 1) * 10.0 ** random.randrange(-30, 30))
TEXT = same(lambda: "".join(random.choices('a "\\\n\0é€😀', k=random.randrange(6))))
BYTES = same(lambda: random.randbytes(random.randrange(6)), lambda value: base64.b64encode(value).decode())


def record_of(makers: dict[str, Maker]) -> Maker:
    def make() -> tuple[Any, Any]:
        pairs = {name: maker() for name, maker in makers.items()}
        return {name: pair[0] for name, pair in pairs.items()}, {name: pair[1] for name, pair in pairs.items()}

    return make


def list_of(maker: Maker) -> Maker:
    def make() -> tuple[Any, Any]:
        pairs = [maker() for _ in range(random.randrange(4))]
        return [pair[0] for pair in pairs], [pair[1] for pair in pairs]

    return make


def map_of(maker: Maker) -> Maker:
    return lambda: record_of({TEXT()[0]: maker for _ in range(random.randrange(3))})()


def optional(maker: Maker) -> Maker:
    return lambda: maker() if random.random() < 0.7 else (None, None)


AVRO_TYPES = [
    ("boolean", BOOL),
    ("int", INT),
    ("long", LONG),
    ("double", DOUBLE),
    ("string", TEXT),
    ("bytes", BYTES),
    ({"type": "int", "logicalType": "date"}, same(lambda: instant().date(), str)),
    ({"type": "long", "logicalType": "timestamp-micros"}, same(instant, lambda at: f"{at:%Y-%m-%dT%H:%M:%S.%fZ}")),
    ({"type": "string", "logicalType": "uuid"}, same(lambda: uuid.UUID(bytes=random.randbytes(16)), str)),
    (
        {"type": "bytes", "logicalType": "decimal", "precision": 26, "scale": 3},
        same(lambda: decimal.Decimal(integer(80)).scaleb(-3), str),
    ),
]


def avro_record(name: str, more: list[tuple[Any, Maker]]) -> tuple[str, Maker]:
    # The deserializer refuses fewer than 6 bytes, even if the id is in a header.
    fields, makers = [{"name": "padding", "type": "double"}], {"padding": DOUBLE}
    for n, (kind, maker) in enumerate(random.choices(AVRO_TYPES, k=random.randrange(1, 8)) + more):
        shapes = [
            (kind, maker),
            (["null", kind], optional(maker)),
            ({"type": "array", "items": kind}, list_of(maker)),
            ({"type": "map", "values": kind}, map_of(maker)),
        ]
        shape, makers[f"f{n}"] = random.choice(shapes)
        fields.append({"name": f"f{n}", "type": shape})
    return json.dumps({"type": "record", "name": name, "fields": fields}), record_of(makers)


def avro(client: SchemaRegistryClient, name: str, conf: dict[str, Any]) -> Format:
    part, make_part = avro_record(f"{name}.Part", [])
    client.register_schema(name, Schema(part, "AVRO"))
    text, make = avro_record(f"{name}.Main", [(f"{name}.Part", make_part)])
    schema = Schema(text, "AVRO", [SchemaReference(f"{name}.Part", name, 1)])
    return Format(AvroSerializer(client, schema, conf=conf), AvroDeserializer(client, conf=BY_TOPIC), make)


JSON_TYPES = [("boolean", BOOL), ("integer", LONG), ("number", DOUBLE), ("string", TEXT)]


def json_object(more: list[tuple[Any, Maker]]) -> tuple[str, Maker]:
    properties, makers = {}, {}
    scalars = [({"type": kind}, maker) for kind, maker in random.choices(JSON_TYPES, k=random.randrange(1, 8))]
    for n, (kind, maker) in enumerate(scalars + more):
        shapes = [
            (kind, maker),
            ({"oneOf": [{"type": "null"}, kind]}, optional(maker)),
            ({"type": "array", "items": kind}, list_of(maker)),
            ({"type": "object", "additionalProperties": kind}, map_of(maker)),
        ]
        properties[f"f{n}"], makers[f"f{n}"] = random.choice(shapes)
    return json.dumps({"title": "T", "type": "object", "properties": properties}), record_of(makers)


def json_schema(client: SchemaRegistryClient, name: str, conf: dict[str, Any]) -> Format:
    part, make_part = json_object([])
    client.register_schema(name, Schema(part, "JSON"))
    text, make = json_object([({"$ref": f"{name}.json"}, make_part)])
    schema = Schema(text, "JSON", [SchemaReference(f"{name}.json", name, 1)])
    deserialize = JSONDeserializer(None, schema_registry_client=client, conf=BY_TOPIC)
    return Format(JSONSerializer(schema, client, conf=conf), deserialize, make)


PROTOBUF_TYPES = [
    (Field.TYPE_BOOL, BOOL),
    (Field.TYPE_INT32, INT),
    (Field.TYPE_SFIXED32, INT),
    (Field.TYPE_INT64, LONG),
    (Field.TYPE_SINT64, LONG),
    (Field.TYPE_UINT64, same(lambda: integer(64) + (1 << 63))),
    (Field.TYPE_DOUBLE, DOUBLE),
    (Field.TYPE_STRING, TEXT),
    (Field.TYPE_BYTES, BYTES),
]


def add_fields(message: descriptor_pb2.DescriptorProto) -> dict[str, Maker]:
    makers = {}
    for n, (kind, maker) in enumerate(random.choices(PROTOBUF_TYPES, k=random.randrange(1, 8))):
        label, makers[f"f{n}"] = random.choice([(Field.LABEL_OPTIONAL, maker), (Field.LABEL_REPEATED, list_of(maker))])
        message.field.add(name=f"f{n}", number=1 + 9 * n, type=kind, label=label)
    return makers


def protobuf(client: SchemaRegistryClient, name: str, conf: dict[str, Any]) -> Format:
    part = descriptor_pb2.FileDescriptorProto(name=f"{name}/part.proto", package=name, syntax="proto3")
    make_part = record_of(add_fields(part.message_type.add(name="Part")))

    # The message is the first of its file, a later one, or a nested one.
    file = descriptor_pb2.FileDescriptorProto(name="main.proto", package=name, syntax="proto3", dependency=[part.name])
    siblings, scope, place = file.message_type, name, random.randrange(3)
    if place > 0:
        siblings.add(name="First")
    if place > 1:
        siblings, scope = siblings.add(name="Outer").nested_type, f"{name}.Outer"
    main = siblings.add(name="Main")
    make = record_of(add_fields(main) | {"part": list_of(make_part)})
    main.field.add(name="part", number=999, type=Field.TYPE_MESSAGE, label=Field.LABEL_REPEATED, type_name=f".{name}.Part")

    pool = descriptor_pool.DescriptorPool()
    pool.Add(part)
    pool.Add(file)
    kind = message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{scope}.Main"))

    def make_message() -> tuple[Any, Any]:
        fields, spelled = make()
        return kind(**fields), spelled

    return Format(ProtobufSerializer(kind, client, conf), ProtobufDeserializer(kind, BY_TOPIC, client), make_message)
