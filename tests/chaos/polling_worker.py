"""The polling worker of `./dev chaos --sick-node`. It prints the id of each job of the topic in its argument."""

import logging
import os
import sys

from bosingak import Client, Delivery, Worker

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
worker = Worker(Client())


@worker.handler(sys.argv[1])
def print_id(delivery: Delivery) -> None:
    # A single write keeps the lines of concurrent handlers apart.
    os.write(sys.stdout.fileno(), f"{delivery.id}\n".encode())


worker.run()
