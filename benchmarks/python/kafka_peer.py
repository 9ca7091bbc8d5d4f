"""A Kafka broker with a producer and a consumer that only counts. Both are librdkafka.

{"op": "start", "directory": path, "ports": [clients, controller]}
    Installs and starts Apache Kafka. Answer: {"address": "host:port"}.
{"op": "create", "topic": name, "partitions": n}
{"op": "produce", "topic": name, "partitions": n, "first": id, "end": id, "rate": n or null, "start": Unix seconds}
    Sends each message to the partition `id % partitions`. With a rate, it is due `(id - first) / rate` after the start.
    Answer: {"seconds": ..., "checksum": the sum of `cents` and of the lengths of `note`}.
{"op": "count", "topic": name, "partitions": n, "messages": n}
    Connects, and reads so many messages from the beginning. Answer: {"seconds": ...}.
{"op": "stop"}
"""

import ctypes
import random
import time
from importlib.metadata import files
from pathlib import Path
from typing import TYPE_CHECKING, Any

from apache_kafka import TIMEOUT, Broker
from confluent_kafka import Producer

# At run time it stands in front of this program.
if TYPE_CHECKING:
    from serve import serve  # noqa: TC004

Message = dict[str, Any]

MESSAGE_BYTES = 300
KINDS = [b"view", b"view", b"view", b"view", b"search", b"cart", b"purchase"]
FIELDS = (
    b'{"id":%d,"ts":%d,"kind":"%b","user_id":%d,"country":"c%d","page":"/products/%d","cents":%d,"mobile":%b,'
    b'"session":"%016x","note":"'
)
# The messages that the producer sends at a time.
BURST = 50
# The kind of a client of librdkafka.
CONSUMER = 1


def words() -> bytes:
    """The text from which each `note` is cut."""
    rng = random.Random(1)
    vocabulary = [bytes(rng.choices(b"abcdefghijklmnopqrstuvwxyz", k=rng.randint(2, 9))) for _ in range(2000)]
    return b" ".join(rng.choices(vocabulary, k=200_000))


WORDS = words()


def message(number: int) -> tuple[bytes, int]:
    """Its text, and its part of the checksum."""
    mixed = number * 0x9E3779B97F4A7C15 % (1 << 64)
    h = mixed >> 24
    cents, mobile = h % 100_003, b"true" if h % 3 else b"false"
    values = (KINDS[h % 7], h % 499_979, h % 41, h % 19_997, cents, mobile, mixed)
    fields = FIELDS % (number, 1_700_000_000_000 + number, *values)
    at, length = h % (len(WORDS) - MESSAGE_BYTES), MESSAGE_BYTES - len(fields) - 2
    return b'%b%b"}' % (fields, WORDS[at : at + length]), cents + length


def count(address: str, topic: str, partitions: int, messages: int) -> float:
    """Calls the C library, since the Python package makes an object of each message, which doubles the time."""
    file = next(file for file in files("confluent-kafka") or [] if file.name.startswith("librdkafka"))
    library = ctypes.CDLL(str(file.locate()))

    def new(function: str, *arguments: Any) -> ctypes.c_void_p:
        library_function = getattr(library, function)
        library_function.restype = ctypes.c_void_p
        return ctypes.c_void_p(library_function(*arguments))

    start = time.perf_counter()
    settings, error = new("rd_kafka_conf_new"), (ctypes.create_string_buffer(512), ctypes.c_size_t(512))
    # By default, a full queue makes the consumer pause for a second.
    for key, value in {"bootstrap.servers": address, "fetch.queue.backoff.ms": "1", "log_level": "2"}.items():
        if library.rd_kafka_conf_set(settings, key.encode(), value.encode(), *error):
            raise RuntimeError(error[0].value.decode())
    consumer = new("rd_kafka_new", CONSUMER, settings, *error)
    handle, queue = new("rd_kafka_topic_new", consumer, topic.encode(), None), new("rd_kafka_queue_new", consumer)
    for partition in range(partitions):
        library.rd_kafka_consume_start_queue(handle, partition, ctypes.c_int64(0), queue)
    # The count includes one event for the start of each partition.
    left = messages + partitions
    while left > 0:
        # The callback is a C function that ignores its arguments.
        taken = library.rd_kafka_consume_callback_queue(queue, TIMEOUT * 1000, library.rd_kafka_version, None)
        if taken <= 0:
            raise RuntimeError(f"{left} messages did not arrive")
        left -= taken
    seconds = time.perf_counter() - start
    for partition in range(partitions):
        library.rd_kafka_consume_stop(handle, partition)
    library.rd_kafka_queue_destroy(queue)
    library.rd_kafka_topic_destroy(handle)
    library.rd_kafka_destroy(consumer)
    return seconds


class Peer:
    def start(self, request: Message) -> Message:
        ports = dict(zip(["PLAINTEXT", "CONTROLLER"], request["ports"], strict=True))
        self.broker = Broker(Path(request["directory"]), ports, {}, ["-Xmx1g"])
        self.client = {"bootstrap.servers": self.broker.address, "log_level": 2}
        return {"address": self.broker.address}

    def create(self, request: Message) -> Message:
        self.broker.create(request["topic"], request["partitions"])
        return {}

    def produce(self, request: Message) -> Message:
        topic, partitions, first, end, rate = (request[key] for key in ("topic", "partitions", "first", "end", "rate"))
        failures: list[Any] = []
        reports = {"delivery.report.only.error": True, "on_delivery": lambda error, _: failures.append(error)}
        producer = Producer({**self.client, **reports, "enable.idempotence": True})
        producer.list_topics(topic, TIMEOUT)
        checksum = 0
        for burst in range(first, end, BURST):
            if rate:
                # Until the last of them is due, so that none arrives early.
                time.sleep(max(0.0, request["start"] + (burst + BURST - first) / rate - time.time()))
            for number in range(burst, min(burst + BURST, end)):
                text, part = message(number)
                checksum += part
                producer.produce(topic, text, partition=number % partitions)
            # Its queue has room for 100,000.
            while len(producer) > 90_000:
                producer.poll(0.01)
        if producer.flush(TIMEOUT) or failures:
            raise RuntimeError(f"not all messages were delivered: {failures[:1]}")
        return {"seconds": time.time() - request["start"], "checksum": checksum}

    def count(self, request: Message) -> Message:
        return {"seconds": count(self.broker.address, request["topic"], request["partitions"], request["messages"])}

    def stop(self, _: Message) -> Message:
        self.broker.process.kill()
        self.broker.process.wait()
        return {}


peer = Peer()
operations = {name: getattr(peer, name) for name in ("start", "create", "produce", "count", "stop")}
serve(operations)  # type: ignore[no-untyped-call]
