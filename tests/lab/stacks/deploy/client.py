"""Start 20 requests a second, a third of them POST, until SIGTERM. Then print the results as JSON.

Arguments: the URL, and the Host header. Requests do not wait for each other, and none is repeated.
"""

import base64
import itertools
import json
import os
import signal
import ssl
import sys
import threading
import time
import urllib.request

url, host, *login = sys.argv[1:]
#: Seconds between requests. Emulated nodes run at a tenth of the speed, and TLS alone would saturate them.
INTERVAL = 0.5 if os.environ.get("KERNEL") else 0.05
HEADERS = {"Host": host, "Authorization": "Basic " + base64.b64encode("".join(login).encode()).decode()}
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=TLS))
answers, failures, posts, threads, stop = [], [], [], [], threading.Event()


def request(number):
    body = f"{time.time_ns()}-{number}".encode() if number % 3 == 0 and not login else None
    try:
        answers.append(OPENER.open(urllib.request.Request(url, body, HEADERS), timeout=30).read().decode())
        posts.extend([body.decode()] if body else [])
    except Exception as error:
        failures.append(f"{time.strftime('%T')} {error}")


signal.signal(signal.SIGTERM, lambda *_: stop.set())
print("started", flush=True)
for number in itertools.count():
    threads.append(threading.Thread(target=request, args=(number,)))
    threads[-1].start()
    if stop.wait(INTERVAL):
        break
for thread in threads:
    thread.join()
print(json.dumps({"answers": answers, "failures": failures, "posts": posts}))
