"""usage: echo.py HOST:PORT TOPIC

Publishes a message, consumes it and prints it. CA and TOKEN are in the environment, and may be empty.
"""

import os
import sys

import nsq
from tornado.ioloop import IOLoop, PeriodicCallback

address, topic = sys.argv[1:]
security = {"auth_secret": os.environ["TOKEN"] or None}
if os.environ["CA"]:
    security.update(tls_v1=True, tls_options={"ca_certs": os.environ["CA"]})


def handle(message):
    print(message.body.decode())
    IOLoop.current().stop()
    return True


reader = nsq.Reader(topic, "app", message_handler=handle, nsqd_tcp_addresses=[address], **security)
writer = nsq.Writer([address], **security)
PeriodicCallback(
    lambda: writer.pub(topic, b"hello"), 100
).start()  # a Writer does not say when it is connected
nsq.run()
