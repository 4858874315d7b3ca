"""record.py t|f < FILE: what mq-bridge 1.2.0 makes of record.json with each expression of FILE.

t writes lines for expressions.tsv (the value of {r: EXPRESSION}), f for filters.tsv (keep or drop).
Needs the PyPI package mq-bridge==1.2.0. To record again: cut -f1 expressions.tsv | record.py t"""
import concurrent.futures
import json
import os
import sys
import tempfile

from mq_bridge import Route

record = open(os.path.join(os.path.dirname(os.path.abspath(__file__)), "record.json")).read()


def result(number, expression):
    with tempfile.TemporaryDirectory() as d:
        open(d + "/in", "w").write(record)
        step = {"transform": {"expression": "{r: " + expression + "}"}} if sys.argv[1] == "t" else {"filter": expression}
        route = {"exit_on_empty": True, "input": {"file": {"path": d + "/in", "format": "raw"}},
                 "output": {"file": {"path": d + "/out", "format": "raw"}, "middlewares": [step]}}
        try:
            Route.from_yaml_str(json.dumps({f"r{number}": route}), f"r{number}").run()
        except BaseException:  # its panics are no Exceptions
            return "REFUSED"
        out = open(d + "/out").read() if os.path.exists(d + "/out") else ""
        if sys.argv[1] == "f":
            return "keep" if out else "drop"
        return json.dumps(json.loads(out)["r"], ensure_ascii=False) if out else "ERROR"


expressions = [line.rstrip("\n") for line in sys.stdin]
with concurrent.futures.ThreadPoolExecutor(8) as pool:
    for expression, value in zip(expressions, pool.map(result, range(len(expressions)), expressions)):
        print(expression, value, sep="\t")
