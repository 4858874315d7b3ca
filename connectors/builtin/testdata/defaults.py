"""defaults.py > defaults.json: list the keys of the endpoints of mq-bridge 1.2.0 that have a default.

    python3 -m venv /tmp/peer && /tmp/peer/bin/pip install mq-bridge==1.2.0
    /tmp/peer/bin/python defaults.py > defaults.json

TestKeysOfMQBridgeMayBeSetToTheirDefault uses the list."""
import json

import mq_bridge

TYPES = mq_bridge.config_schema()["$defs"]


def resolve(schema):
    if schema is True:
        return {}
    if "$ref" not in schema:
        return schema
    return resolve(TYPES[schema["$ref"].split("/")[-1]]) | {k: v for k, v in schema.items() if k != "$ref"}


def forms(schema):
    schema = resolve(schema)
    return [schema] + [form for part in schema.get("oneOf", []) + schema.get("anyOf", []) for form in forms(part)]


def keys(schema):
    return {name: resolve(key) for form in forms(schema) for name, key in form.get("properties", {}).items()}


def defaults(schema):
    return {name: key.get("default") for name, key in keys(schema).items() if "default" in key or any("null" in form.get("type", "") for form in forms(key))}


types = keys(TYPES["Endpoint"])
del types["reader"]  # its keys are endpoints
lines = [f" {json.dumps(name)}: {json.dumps(defaults(types[name]))}" for name in sorted(types) if defaults(types[name])]
print("{\n" + ",\n".join(lines) + "\n}")
