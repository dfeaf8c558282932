"""Serves the package indexes: `server.py FOLDER PORT`. Notes each download of a package in FOLDER/downloads.

Like the public indexes, it lets clients cache a package for good. It is down while FOLDER/down exists.
"""

import sys
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FOLDER = Path(sys.argv[1])
PACKAGES = (".whl", ".tgz", ".zip", ".jar", "/download")


class Handler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def send_head(self):
        return self.send_error(403) if (FOLDER / "down").exists() else super().send_head()

    def send_response(self, code, message=None):
        super().send_response(code, message)
        is_package = code == 200 and self.path.endswith(PACKAGES)
        self.send_header("Cache-Control", "max-age=31536000, immutable" if is_package else "no-cache")
        if is_package and self.command == "GET":
            with (FOLDER / "downloads").open("a") as log:
                print(self.path, file=log)


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # npm opens many connections at once


server = Server(("0.0.0.0", int(sys.argv[2])), partial(Handler, directory=FOLDER / "files"))
threading.Thread(target=server.serve_forever, daemon=True).start()
print("ready", flush=True)
sys.stdin.read()
