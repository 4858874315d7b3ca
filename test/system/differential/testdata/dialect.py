"""dialect.py > dialect.json: run small routes with mq-bridge 1.2.0 and record what comes out.

    python3 -m venv /tmp/peer && /tmp/peer/bin/pip install mq-bridge==1.2.0
    /tmp/peer/bin/python dialect.py > dialect.json

TestRoutesDoWhatTheyDoInMQBridge runs the same routes with mqbctl."""
import json
import os
import subprocess
import sys
import tempfile
import textwrap

PEER = 'import sys; from mq_bridge import Route; Route.from_yaml_str(sys.stdin.read(), "job").run()'
ROWS = [
    {"id": "1", "first_name": "Ann", "last": "Lee", "city": "Rome", "price": "1.50", "n": 5, "items": [{"qty": "2"}], "ok": "1", "note": "", "tier": "",
     "payload": "{\"qty\":\"7\"}", "nested": {"a": 1, "b": {"c": 2}}, "tags": ["x", "y"], "nul": None, "big": 9007199254740993, "f": 1.0, "order.id": 5},
    {"id": "2", "first_name": "Bob", "last": "Ray", "price": "250", "n": 150, "items": [], "ok": "true", "note": "hi", "tier": "gold",
     "payload": "{\"qty\":\"8\",\"x\":1}", "nested": {"a": 3}, "tags": [], "nul": None, "big": 1, "f": 2.5},
    {"id": "x", "first_name": None, "price": "", "n": "7", "items": [{"qty": 1}, {"qty": 2}], "ok": "no", "tier": "silver", "payload": "no JSON", "nested": [], "nul": 1, "f": 1e2},
]
JSONL = {"in": "".join(json.dumps(r) + "\n" for r in ROWS)}
LINES = "file: {path: DIR/in, format: raw}"
TWO = {"in": "".join(json.dumps(r) + "\n" for r in ROWS[:2])}  # of a batch with a record that a filter refuses, nothing comes out
OUT = "file: {path: DIR/out, format: raw}"
cases = []


def run(name, source, sink, files, inside="", outside="", batch=100, keys=""):
    route = f"{keys}exit_on_empty: true\nbatch_size: {batch}\ninput:\n" + textwrap.indent(source, "  ") + "\n"
    if inside:
        route += "  middlewares:\n    - " + inside + "\n"
    route += "output:\n" + textwrap.indent(sink, "  ") + "\n"
    if outside:
        route += "  middlewares:\n" + textwrap.indent(outside, "    ") + "\n"
    with tempfile.TemporaryDirectory() as d:
        for file, content in files.items():
            open(f"{d}/{file}", "w", newline="").write(content)
        text = "job:\n" + textwrap.indent(route, "  ").replace("DIR", d)
        p = subprocess.run([sys.executable, "-c", PEER], input=text, capture_output=True, text=True, timeout=60)
        if p.returncode:
            sys.exit(f"{name}: {p.stderr}")
        out = f"{d}/out"
        made = open(out, newline="").read() if os.path.exists(out) else ""
    cases.append({"name": name, "route": route, "files": files, "out": made})


def step(name, middleware):
    run(name, LINES, OUT, JSONL, outside="- " + middleware)


def schema(name, properties, more=""):
    step(name, "transform: {" + more + "schema: {type: object, properties: {" + properties + "}}}")


step("mapping: paths, default and a name with a dot", 'transform: {mapping: {firstName: $.first_name, id: id, address.city: {path: $.city, default: unknown}}}')
step("mapping: two names inside of one object", 'transform: {mapping: {a.b: id, a.c.d: n, a.c.e: none, z.z: none}}')
step("mapping: places in a list", 'transform: {mapping: {q: "$.items[0].qty", second: "items[1].qty", far: "items[9]"}}')
step("mapping: required", 'transform: {mapping: {city: {path: $.city, required: true}, id: id}}')
step("mapping: default for an object, null is not absent", 'transform: {mapping: {a: {path: nul, default: 1}, b: {path: none, default: {x: [1, y]}}}}')
step("mapping: the whole payload", 'transform: {mapping: {all: $, id: $.id}}')
step("mapping, then expression", 'transform: {mapping: {first: $.first_name, last: $.last}, expression: "{ fullName: first + \' \' + last, source: meta.source }"}')
step("mapping, expression and schema", 'transform: {mapping: {p: price}, expression: "{ p: p, q: p + \'0\' }", schema: {type: object, properties: {p: {type: number}, q: {type: number}}}}')
step("expression: functions", "transform: {expression: \"{ u: upper(first_name), l: len(tags), s: string(n), c: contains(first_name, 'n'), t: n > 100 ? 'big' : 'small', q: city ?? 'none' }\"}")
step("expression: lists", 'transform: {expression: "{ ids: map(items, #.qty), many: filter(items, #.qty == 1), n: len(items), max: max([1, 3, 2]), sum: sum([0.1, 0.2]) }"}')
step("expression: arithmetic", 'transform: {expression: "{ third: n / 3, rest: n % 4, square: n ^ 2, gross: round(number(price) * 1.19, 2), big: big + 1 }"}')
step("expression: texts", "transform: {expression: \"{ a: `${id}-${f}`, b: first_name[0], c: split(price, '.'), d: trim(' x '), e: matches(id, '[0-9]+') }\"}")
step("expression: dates", "transform: {expression: \"{ a: year('2024-02-29'), b: date('2024-02-29'), c: d('2024-02-29').add('1d').format('%Y-%m-%d') }\"}")
step("expression: no object", 'transform: {expression: "upper(id)"}')
step("expression: a variable", 'transform: {expression: "x = n * 2; {x: x, y: x + 1}"}')
step("expression: on_error pass_through", 'transform: {on_error: pass_through, expression: "{ a: n * 2 }"}')
for text in ["n > 100", "n >= 5 and tier != 'gold'", "n == 7", "price > 2", "price == '250'", "city == null", "city != 'Rome'", "not (n > 100) and (tier == \"\" or tier == null)", "missing > 1",
             "startsWith(first_name, 'A')", "contains(first_name, 'o')", "len(tags) > 1", "len(items) > 0", "number(price) > 2", "n in [1..10]", "n in (5..150]", "id in ['1', 'x']",
             "some(items, #.qty == 1)", "upper(first_name) == 'ANN'", "nested.a > 1", "nested.a in [1, 3]", "n > 3 && id == '1' || id == '2'", "$root[\"order.id\"] == 5", "first_name == 'Ann' ? true : false",
             "matches(id, '[0-9]')", "f == 1", "big == 9007199254740993", "n % 2 == 1", "nul == null", "ok", "type(n) == 'string'", "n not in [150]"]:
    run("filter: " + text, LINES, OUT, TWO, outside="- filter: " + json.dumps(text))
step("filter: mapping with on_error", "filter: {expression: 'ok > 1', on_error: drop}")
schema("schema: text as numbers and truths", "id: {type: integer}, price: {type: number}, ok: {type: boolean}")
schema("schema: numbers as text", "n: {type: string}, f: {type: string}, big: {type: string}")
schema("schema: 1.0 is no integer", "f: {type: integer}")
schema("schema: enum", "tier: {type: string, enum: [gold, silver]}")
schema("schema: nullable", "nul: {type: string, nullable: true}, first_name: {type: [string, 'null']}")
schema("schema: null without nullable", "first_name: {type: string}")
schema("schema: default for null and for absent", "first_name: {type: string, default: none}, city: {type: string, default: nowhere}, z: {type: integer, default: '5'}")
schema("schema: no defaults", "city: {type: string, default: nowhere}", "apply_defaults: false, ")
schema("schema: no coercion", "n: {type: integer}", "coerce: false, ")
schema("schema: empty as null", "note: {type: string, nullable: true}, tier: {type: string, default: none}, price: {}", "coerce_empty_as_null: true, ")
schema("schema: empty as null, not allowed", "tier: {type: string}", "coerce_empty_as_null: true, ")
schema("schema: embedded JSON", "payload: {type: string, contentMediaType: application/json}")
schema("schema: embedded JSON with a schema", "payload: {type: string, contentMediaType: application/vnd.x+json, contentSchema: {type: object, properties: {qty: {type: integer}, y: {default: 1}}}}")
schema("schema: items", "items: {type: array, items: {type: object, properties: {qty: {type: integer}}}}")
schema("schema: nested", "nested: {type: object, properties: {a: {type: string}, b: {type: object, required: [c]}}}")
step("schema: required", "transform: {schema: {type: object, required: [city]}}")
for name, keys in {"default": "", "nested: flatten": ", csv: {nested: flatten}", "nested: json": ", csv: {nested: json}", "columns": ", csv: {columns: [n, id, none]}", "tab": ", csv: {separator: tab}"}.items():
    run("csv output, " + name, LINES, "file: {path: DIR/out, format: csv" + keys + "}", TWO)
for name, delimiter, content in [("two characters", "||", "a||b||c"), ("CRLF", "\\r\\n", "a\r\nb\nc\r\n"), ("hex", "0x1e", "a\x1eb\x1ec"), ("a line of its own", "---\\n", "a\nb\n---\nc\n---\n")]:
    run("delimiter: " + name, f'file: {{path: DIR/in, format: raw, delimiter: "{delimiter}"}}', OUT, {"in": content})
run("delimiter of the output", LINES, 'file: {path: DIR/out, format: raw, delimiter: "||"}', {"in": "a\nb\n"})
run("blank lines and a transform", LINES, OUT, {"in": '{"n":1}\n\n{"n":2}\n \n'}, outside="- transform: {mapping: {n: $.n}}")
run("blank lines and a filter on the input", LINES, OUT, {"in": '{"n":1}\n\n{"n":2}\n\n'}, inside="filter: n > 1")
run("refused on the input", LINES, OUT, {"in": '{"n":1}\n{"n":"x"}\n{"n":3}\n'}, inside="transform: {schema: {type: object, properties: {n: {type: integer}}}}")
run("the last middleware of a list runs first", LINES, OUT, {"in": '{"n":1}\n{"n":2}\n'}, outside="- filter: m > 1\n- transform: {mapping: {m: n}}")
for body in ['{"i":"${gen:counter}"}', "${gen:counter} ${gen:counter}", "x $${literal} ${payload:x}${metadata:k} ${foo:bar}", '{"r":${gen:random(5,5)}}']:
    run("static: " + body, "static: {raw: true, body: '" + body + "'}", OUT, {}, batch=3)
# Each record alone, since mq-bridge also discards the rest of the batch.
for text in ["ok", "not ok", "ok and n > 0", "n > 1 and ok", "absent", "absent ?? true"]:
    run("filter, one by one: " + text, LINES, OUT, {"in": '{"n":1,"ok":true}\n{"n":2}\n{"n":3,"ok":false}\n{"n":4,"ok":null}\n{"n":5,"ok":1}\n'}, outside="- filter: " + json.dumps(text), batch=1)
for name, keys in {"": "", ", one column": ", csv: {columns: [x]}", ", fail": ", csv: {on_mismatch: fail}"}.items():
    run("csv output: records without columns" + name, LINES, "file: {path: DIR/out, format: csv" + keys + "}", {"in": '{"x":1,"y":2}\n{"z":1}\n{}\n{"z":{"a":1}}\n{"x":{}}\n[1]\n{"y":"a,\\"b"}\n'}, batch=1)
CSV = "file: {path: DIR/in, format: csv}"
for name, text in {
    "quotes in the middle": 'a,b\n5" pipe,x"y"z\n "x,y",4\n', "text after a closing quote": 'a,b\n"x"y,"x" \n"x"y"z",4\n"x,"y,"z"\n', "quotes in the header": 'a" b,"c"d\n1,2\n',
    "names twice and none": "a,a,,b\n1,2,3,4\n", "rows of other lengths": "a,b,c\n1,2\n\n1,2,3,4\n", "mark and CRLF": '\ufeffa,b\r\n"1\r\n",2\r\n3,4', "only a header": "a,b\n", "other letters": "näme, b \nÄ,日本 \n",
}.items():
    run("csv input: " + name, CSV, OUT, {"in": text})
step("expression: letters", "transform: {expression: \"{a: upper('straße ÿ'), b: lower('ΑΣ ΒΣ'), c: len('ä')}\"}")
step("expression: roots", 'transform: {expression: "{a: 2 ^ 0.5, b: 100 ^ 0.5, c: 2 ^ -0.5, d: 10 ^ 0.1}"}')
step("expression: parts of a date", "transform: {expression: \"{a: d('2024-02-29').set('day', 3).format('%F'), b: d('2024-02-29').set('month', 13).isValid(), c: d('2024-02-29').offsetName()}\"}")
schema("schema: forms of numbers", "price: {type: [number, 'null']}, n: {type: [integer, 'null']}")
# Empty and partial steps, other values than objects, and names within copied objects.
step("transform: nothing to do", "transform: {}")
step("transform: an empty mapping", "transform: {mapping: {}}")
step("mapping: more fields for a copied object", "transform: {mapping: {o.id: id, o: nested, o.b.c: n}}")
VALUES = {"in": '[1, {"a": 2}]\n"text"\n5\nnull\n{"x": {"y": [1, 2]}, "s": "\\u00e9\\/\\ud83d\\ude00", "n": 1.50}\n'}
run("mapping: other values than objects", LINES, OUT, VALUES, outside="- transform: {mapping: {a: x, b: '$[1].a', c: $}}")
step("expression: a dollar is null", 'transform: {expression: "{a: $, b: $.id, c: 5., d: {e: 1, e: 2}}"}')
for part in ["[0:1]", "[0:2]", "[1:]", "[3:3]"]:
    run("expression: bytes " + part, LINES, OUT, {"in": '{"s":"Zoë"}\n{"s":"abcd"}\n'}, outside='- transform: {expression: "{a: s' + part + '}"}')
for name, keys in {"no quotes": "quote: none", "no quotes, and tabs": "quote: none, separator: tab"}.items():
    run("csv input: " + name, "file: {path: DIR/in, format: csv, csv: {" + keys + "}}", OUT, {"in": 'a,"b"\tc\n"1,2"\n5" x,"y\n'})
run("csv input: nested has no effect", "file: {path: DIR/in, format: csv, csv: {nested: flatten}}", OUT, {"in": "a.b,a.c\n1,2\n"})
CELLS = {"in": '{"a":"x\\"y","b":"it\'s"}\n{"a":"x,y"}\n{"a":"x\\ny"}\n{"b":1,"c":2}\n'}
for name, keys in {"no quotes": "quote: none", "no header": "header: false", "neither": "quote: none, header: false"}.items():
    run("csv output: " + name, LINES, "file: {path: DIR/out, format: csv, csv: {" + keys + "}}", CELLS, batch=1)
# Templates and the middlewares that use them.
ASK = "request: {to: {static: {raw: true, body: '%s'}}, forward_to: {file: {path: DIR/out, format: raw}}}"
PLAIN = {"in": '{"a":"x","b":1.5,"l":[1, 2],"o":{"z": 1},"t":true,"nul":null}\n'}
for body in ["${ payload : a }|${payload:b}", "${payload}|${payload:}", '{"o":${payload:o},"l":${payload:l},"b":${payload:b},"s":"${payload:a}"}', "${payload:o} ${payload:l.1} ${payload:none}${payload:nul}"]:
    run("answer: " + body, LINES, ASK % body, PLAIN)
for name, keys in {"a field": "'${payload:k}'", "two fields": "'${payload:k}-${payload:n}'", "the message": "'${message:id}'"}.items():
    run("deduplication by " + name, LINES, OUT, {"in": '{"n":1}\n{"n":1}\n{"k":"a","n":1}\n{"k":"a","n":1}\n{"k":"a","n":2}\n{"k":"","n":3}\n{"k":"","n":4}\n'},
        inside="deduplication: {store: 'memory://" + name.replace(" ", "") + "', ttl_seconds: 60, key: " + keys + "}")
run("lookup: into objects and other values", LINES, OUT, {"in": '{"a":{"c":1}}\n{"x":1}\n{"a":5}\n{"a":null}\n'}, inside="lookup: {from: {static: {body: '{\"r\":1}', raw: true}}, into: a.b}")
run("mapping: numbers as names and as places", LINES, OUT, {"in": '{"l":[{"x":1},2],"o":{"0":5},"0":7}\n'}, outside="- transform: {mapping: {a: l.0, b: 'l[0]', c: o.0, e: l.0.x, f: $.l.1, g: '0'}}")
run("schema: large and small numbers as text", LINES, OUT, {"in": "".join('{"x":%s}\n' % n for n in "1e15 1e16 1e21 1.5e300 1e-5 1e-6 1.25e-9 -1e-7".split())}, outside="- transform: {schema: {type: object, properties: {x: {type: string}}}}")
run("request: middlewares of the service", LINES, "request: {to: {static: {raw: true, body: '{\"v\":${payload:m}}'}, middlewares: [{transform: {mapping: {m: n}}}]}, forward_to: {file: {path: DIR/out, format: raw}}}", {"in": '{"n":1}\n{"n":2}\n'})
AGGREGATE = "aggregate: {store: 'sqlite://DIR/state.db', key: '${payload:k}', into: s, fields: {%s}}"
NUMBERS = {"state.db": "", "in": "".join('{"k":%d,"v":%s}\n' % (i % 2, v) for i, v in enumerate("2 3.5 -1 7.25 0.1 1e3 12.7 -0.003 5 8".split()))}
for fields in ["n: count, t: sum(v), l: min(v), h: max(v)", "m: mean(v), v: variance(v), s: stddev(v)", "e: 'ema(v, 0.1)', v: 'ema_variance(v, 0.1)', s: 'ema_stddev(v, 0.37)'"]:
    run("aggregate: " + fields, LINES, OUT, NUMBERS, inside=AGGREGATE % fields)
run("csv output: CRLF", LINES, 'file: {path: DIR/out, format: csv, delimiter: "\\r\\n"}', CELLS)
run("csv input: CRLF as the delimiter", 'file: {path: DIR/in, format: csv, delimiter: "\\r\\n"}', OUT, {"in": 'a,b\r\n1,"x\r\ny"\r\n'})
run("csv output: columns for an object and its field", LINES, "file: {path: DIR/out, format: csv}", {"in": '{"a":{},"a.x":1}\n{"a":{"x":2}}\n'})
for text in ["a = id", "a = id; a = a + '!'; b = a;", "out.x = n; out.y.z = id; c = out.x", "nested.z = 1; nested", "nested.z = 1"]:
    run("assignments: " + text, LINES, OUT, TWO, outside="- transform: {expression: %s}" % json.dumps(text))
# Names that occur twice, and broken JSON.
TWICE = {"in": '{"a":"x","o":{"k":1,"k":"2"},"a":"3"}\n{"o":{"k":1},"a":5,"o":{"j":1},"\\u0061":0}\n'}
for text in ["filter: a > 2", "filter: o.k == 2", "transform: {mapping: {x: a, y: o.k}}", "transform: {expression: '{x: a, y: o.k, z: values(o)}'}",
             "transform: {schema: {type: object, properties: {a: {type: integer}}}}", "transform: {schema: {properties: {o: {properties: {k: {type: integer}}}}}}"]:
    run("a name twice: " + text, LINES, OUT, TWICE, outside="- " + text)
run("filter: broken JSON", LINES, OUT, {"in": '{"a":1,b}\n{"a":1}{"a":1}\n{"a":1}\n'}, outside="- filter: {expression: a == 1, on_error: drop}")
run("mapping: places are not names", LINES, OUT, {"in": '{"0":1,"o":{"0":2},"l":[3],"a\\\\b":4,"*":5}\n[6]\n'}, outside="- transform: {mapping: {a: '$[0]', b: 'o[0]', c: 'l.[0]', d: 'a\\b', e: '*', f: '0'}}")
# Schemas.
ODD = {"in": "".join('{"x":%s}\n' % v for v in ['null', '""', '"a"', '"1"', '1', '1.5', '"-2"', '" 7 "', '"1e3"', '"1.10"', 'true', '"{\\"q\\":\\"1\\"}"', '["1",null]', '{}']) + "{}\n"}
JSON = "contentMediaType: application/json"
for text in ["type: [string, 'null'], enum: [a]", "nullable: true, default: 5", "default: 5", "type: integer, default: '5'", "type: integer, default: null", "type: number", "type: integer",
             "type: string, nullable: true, " + JSON + ", contentSchema: {type: object, properties: {q: {type: integer}}}",
             "type: string, format: email", "type: array, items: {type: integer, default: 0}",
             "type: object, default: {}, properties: {y: {default: 1}}", "type: string, default: ''"]:
    for keys in ["", ", coerce_empty_as_null: true"]:
        run("schema of x: " + text + keys, LINES, OUT, ODD, outside="- transform: {schema: {type: object, properties: {x: {" + text + "}}}" + keys + "}")
for draft in ["http://json-schema.org/draft-07/schema#", "http://json-schema.org/draft-04/schema#"]:
    run("schema: content in " + draft, LINES, OUT, ODD, outside="- transform: {schema: {$schema: '" + draft + "', properties: {x: {type: string, " + JSON + ", contentSchema: {properties: {q: {type: integer}}}}}}}")
# The order of fields and the form of numbers show in the columns of csv.
TABLE = "file: {path: DIR/out, format: csv}"
ORDER = {"in": '{"z":"1.50","a":1.0,"o":{"y":2.50,"b":1e2},"l":[{"y": 1, "b": 2}],"j":"{\\"y\\":1,\\"b\\":2}"}\n'}
for text in ["mapping: {y: z, b: a, o: o}", "mapping: {y: z, b.z: a, b.a: z, b-c: z, o: o, l: l}", "expression: '{y: z, b: a, o: o, l: l, n: number(z), c: 2.0}'", "expression: 'y = z; b = a'", "expression: $root",
             "schema: {type: object, properties: {z: {type: number}, c: {default: 1}, j: {" + JSON + "}}}", "schema: {properties: {o: {properties: {y: {type: string}}}}}", "mapping: {y: z, b: o}, schema: {type: object}"]:
    run("columns after " + text, LINES, TABLE, ORDER, outside="- transform: {" + text + "}")
# Formats.
for name in ["comma", "semicolon", "pipe"]:
    run("csv separator " + name, "file: {path: DIR/in, format: csv, csv: {separator: %s}}" % name, OUT, {"in": "a,b;c|d\n1,2;3|4\n"})
run("csv: auto without a header", "file: {path: DIR/in, format: csv, csv: {separator: auto, header: false, columns: [a, b]}}", OUT, {"in": "1;2\n3;4\n"})
run("csv: auto with pipes", "file: {path: DIR/in, format: csv, csv: {separator: auto}}", OUT, {"in": "a|b|c,d\n1|2|3\n"})
run("csv: chosen columns never mismatch", LINES, "file: {path: DIR/out, format: csv, csv: {columns: [b], on_mismatch: fail}}", {"in": '{"a":1,"b":2}\n{"a":1}\n'})
run("csv: a backslash as the quote", "file: {path: DIR/in, format: csv, csv: {quote: '\\'}}", OUT, {"in": "a\n\\x\\\\y\\\n"})
run("csv: a mark in a value", LINES, TABLE, {"in": '{"a":"\ufeffx"}\n'})
for end in ["||", "\r", "\x1e", ";\n"]:
    keys = "delimiter: " + json.dumps(end)
    run("csv input: " + keys, "file: {path: DIR/in, format: csv, " + keys + "}", OUT, {"in": 'a,b~1,"x~y"~~2\n3,"z"~4,5'.replace("~", end)})
    run("csv output: " + keys, LINES, "file: {path: DIR/out, format: csv, " + keys + "}", {"in": '{"a":"x||y","b":"z|"}\n{"a":"\\u001e;","b":1}\n', "out": "b,a" + end})
ID = '{"message_id":"0190a1b2-c3d4-7e5f-8a9b-0c1d2e3f4a5b",'
for name in ["normal", "json", "text"]:
    source = "file: {path: DIR/in, format: %s}" % name
    run(name + ": other lines", source, OUT, {"in": 'plain\n{"a":\n{"message_id":"k","payload":1}\n{"Message_ID":1,"Payload":1}\n' + ID + '"payload":null}\n' + ID + '"payload":1,"metadata":{"a":1}}\n{"payload":2}\n{"message_id":null,"payload":3}\n'})
    run(name + ": a printable delimiter", source, "file: {path: DIR/out, format: %s, delimiter: '||'}" % name, {"in": ID + '"payload":"a||b|","metadata":{"k":"v"}}\n' + ID + '"payload":"a|b","metadata":{"k":"v"}}\n'})
    run(name + ": bytes", source, "file: {path: DIR/out, format: %s}" % name, {"in": ID + '"payload_base64":"/wA="}\n'})
# Tokens.
QUOTES = {"in": '{"a":"x\\"y","o":{"z":1,"a":1.50},"n":1.50}\n'}
for body in ["${message:payload}", "${message:payload | base64} ${payload:a|base64} ${payload|raw} ${gen:counter | base64}", "${payload:o} ${payload:n}", "$${a ${payload:a}}"]:
    run("answer: " + body, LINES, ASK % body, QUOTES)
for keys in ["raw: true, metadata: {Content-Type: application/json}", "raw: true, metadata: {content-type: text/plain}", "raw: false"]:
    for body in ['"${payload:a}"', '{"a":"${payload:a}","m":"${message:payload}"}']:
        run("answer " + body + " with " + keys, LINES, ASK.replace("raw: true", keys) % body, QUOTES)
run("deduplication by the payload", LINES, OUT, {"in": 'a\nb\na\n'}, inside="deduplication: {store: 'memory://whole', ttl_seconds: 60, key: '${message:payload}'}")
run("filter: a field that is compared with a number is one everywhere", LINES, OUT, TWO, outside="- filter: price > 1 and price * 2 < 10")
run("filter: a field as a number and as text", LINES, OUT, TWO, outside="- filter: price == 250 or price == '1.50'")
# Other keys of files, and middlewares with a state.
READINGS = {"in": '{"k":"a","v":1.50}\n{"k":"a"}\n{"k":"b","v":2}\n{"k":"a","v":2,"s":1}\n{"k":"a","v":4}\n'}
run("file: offsets of a group", "file: {path: DIR/in, format: raw, mode: group_subscribe, group_id: g}", OUT, READINGS, inside="transform: {expression: '[k, meta.file_offset]'}")
run("file: numbers of records", "file: {path: DIR/in, format: raw, source_metadata: True}", "file: {path: DIR/out, format: raw, idempotency: FALSE}", READINGS,
    inside="""transform: {expression: "[k, meta['mqb.src.file_record'], meta['mqb.src.file_path'] == 'DIR/in']"}""")
KEY = "key: '${payload:k}', "
for keys in [KEY + "into: s.x, fields: {n: count}", KEY + "into: y, fields: {n: count}, entries: [{" + KEY + "into: z, fields: {t: sum(v)}}]", KEY + "into: z, expression: '{a: (state.a ?? 0) + v, b: v}'"]:
    run("aggregate into csv: " + keys, LINES, TABLE, READINGS, inside="aggregate: {consistency: single_writer, " + keys + "}")
run("lookup: numbers", LINES, TABLE, READINGS, inside="lookup: {from: {static: '${message:payload}'}, payload: 'x${payload:v}', into: a}")
run("weak_join: text", LINES, OUT, {"in": 'a \n {"b":1}\nnull\n'}, inside="weak_join: {group_by: g, expected_count: 3, timeout_ms: 60000, ack: on_receive}")
run("switch: missing is not empty", "file: {path: DIR/in, format: json}", "switch: {metadata_key: c, cases: {'': {" + OUT + "}}}", {"in": ID + '"payload":1,"metadata":{"c":""}}\n' + ID + '"payload":2}\n'})
step("retry without a pause", "retry: {initial_interval_ms: 0, max_interval_ms: 0}")
for keys in ["format: benthos_binary, max_bytes: 30", "drop_message_id: true", "drop_message_id: true, max_bytes: 20"]:
    run("pack: " + keys, CSV, OUT, {"in": "a\n1\n2\n3\n"}, outside="- pack: {" + keys + "}")
run("unpack: ids", LINES, "file: {path: DIR/out, format: json}", {"in": "MQB1\1\0\3\0\2" + "".join(c * 15 + "z\1" + "7\1\1k\1v" for c in "ab")}, inside="unpack: {}")
# Unusual spellings and values.
run("file: write_time", LINES, "file: {path: DIR/out, format: raw, name_by: write_time, idempotency: true}", READINGS)
run("file: brackets in a name", "file: {path: 'DIR/i[1]', format: raw}", OUT, {"i[1]": "a\n", "i1": "b\n"})
run("tuning keys", LINES, OUT, READINGS, keys="commit_concurrency_limit: 2\nstartup_timeout_ms: 60000\nempty_batch_delay_ms: 0\n")
for text in ["delay: {delay_ms: 0}", "retry: {max_attempts: 0, multiplier: 0.5}", "lookup: {from: {static: x}, into: a, entries: []}"]:
    run(text, LINES, OUT, READINGS, outside="- " + text)
run("aggregate: no entries", LINES, OUT, READINGS, inside="aggregate: {consistency: single_writer, " + KEY + "into: y, fields: {n: count}, entries: []}")
run("weak_join: the input ends", LINES, OUT, {"in": "1\n2\n3\n"}, inside="weak_join: {group_by: g, expected_count: 2, timeout_ms: 3600000, on_timeout: discard}")
run("fanout: two nulls", LINES, "fanout: [{'null': null}, {'null': null}, {" + OUT + "}]", READINGS)
run("switch: two nulls", LINES, "switch: {when: [{if: k == 'b', to: {'null': null}}, {if: k == 'c', to: {'null': null}}], default: {" + OUT + "}}", READINGS)
run("switch: no conditions", LINES, "switch: {metadata_key: c, cases: {x: {'null': null}}, when: [], default: {" + OUT + "}}", READINGS)
run("numbered middlewares", LINES, OUT, READINGS, outside="'10': {transform: {expression: '{k: k + \"x\"}'}}\n'2': {transform: {expression: '{k: k + \"y\"}'}}")
# Blank lines, shared outputs of a switch, and dead letters.
GAPS = {"in": '{"k":"a","v":1}\n\n{"k":"b","v":2}\r\n\r\n{"k":"c","v":3}\n'}
PICK = "middlewares: [transform: {mapping: {k: k}}]"
run("blank lines: csv", LINES, TABLE, GAPS)
run("blank lines: a branch", LINES, "fanout: [{" + OUT + ", " + PICK + "}]", GAPS)
run("switch: two conditions share a file", LINES, "switch: {when: [{if: v == 3, to: {%s}}, {if: v == 2, to: {'null': null}}, {if: v < 3, to: {%s}}]}" % (OUT, OUT), GAPS)
run("switch: a case and the default share a file", LINES, "switch: {metadata_key: mqb.id, cases: {a: {%s}, b: {'null': null}}, default: {%s}}" % (TABLE, TABLE), GAPS, inside="id: '${payload:k}'")
for text in ["filter: v > 1", "retry: {}", """transform: {expression: "[k, len(meta['mq_bridge.dlq.error']) > 0, len(meta['mq_bridge.dlq.route']) > 0, len(meta['mq_bridge.dlq.timestamp_ms'])]"}"""]:
    run("dlq with " + text, LINES, "file: {path: DIR/good}", GAPS, outside="- transform: {schema: {required: [z]}}\n- dlq: {endpoint: {%s, middlewares: [{%s}]}}" % (OUT, text))
run("expression: fields with special names", LINES, OUT, {"in": '{"PATH":"p","nil":3}\n'}, outside="- transform: {expression: '[`in ${PATH}`, nil]'}")
step("mapping: a default with a leading zero", "transform: {mapping: {zip: {path: none, default: 01234}}}")
schema("schema: spellings of OpenAPI", r"f: {type: number, minimum: 0, exclusiveMinimum: true, examples: x}, id: {type: string, pattern: '^[\u0030-\u007a]$'}")
run("file: subscribe", "file: {path: DIR/in, format: raw, mode: subscribe}", OUT, READINGS)
run("dlq as csv", CSV, "file: {path: DIR/good}", {"in": 'k,v\na,1\nb,x\n"c\nd",y\n'}, outside="- transform: {schema: {properties: {v: {type: number}}}}\n- dlq: {endpoint: {%s}}" % TABLE, batch=1)
run("otel", LINES, OUT, READINGS, inside="otel: {}", outside="- otel: {}")
run("file: delete on an output", LINES, "file: {path: DIR/out, format: raw, delete: true}", READINGS)
run("lookup: generated values", LINES, OUT, READINGS, inside="lookup: {from: {static: '${message:payload}'}, payload: '${gen:random(4,4)}-${gen:counter}', into: a}", batch=1)
run("normal: metadata that is null", "file: {path: DIR/in}", OUT, {"in": ID + '"payload":"a","metadata":null}\n'})
step("schema: an unknown dialect", "transform: {schema: {$schema: 'https://spec.openapis.org/oas/3.1/dialect/base', properties: {n: {type: string}}}}")
for body in ["${payload:a", "${metadata:}|${partition:x}", "${foo:${payload:a}}"]:
    run("answer: " + body, LINES, ASK % body, QUOTES)
json.dump(cases, sys.stdout, indent=1, ensure_ascii=False)
print()
