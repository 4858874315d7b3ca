# Charges each order once. After a crash, mqb sends the uncommitted messages again with the same
# Idempotency-Key. The service stores the key, runs the effect, and stores the result. If it dies during
# a charge, that key has no receipt: the order goes to the dlq, where a person can look it up.
#
# The key changes when the route is reset or created again. Use the id of the order instead if that may
# happen, or if the input is a queue whose messages have no ids.
import json, os, sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer

db = sqlite3.connect("charges.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS once (key TEXT PRIMARY KEY, receipt TEXT)")

def charge(order):  # the effect
    print("charged", order["id"], flush=True)
    return json.dumps({"id": order["id"], "paid": order["amount"]})

def handle(key, order):
    if order["amount"] < 0:
        return 422, "the amount is negative"
    if order["amount"] == 0:
        return 204, ""
    if db.execute("INSERT OR IGNORE INTO once (key) VALUES (?)", [key]).rowcount:
        db.execute("UPDATE once SET receipt = ? WHERE key = ?", [charge(order), key])
    (receipt,) = db.execute("SELECT receipt FROM once WHERE key = ?", [key]).fetchone()
    return (200, receipt) if receipt else (409, f"the charge of {key} is in doubt")

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status, body = handle(self.headers["Idempotency-Key"], order)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
