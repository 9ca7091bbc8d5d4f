"""A producer of numbered messages that keeps going while its broker is killed, and knows what was committed."""

import itertools
import json
import threading
import time
from collections.abc import Callable
from typing import Any

import fastavro
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from . import avro

TIMEOUT = 300
NUMBERS_PER_TRANSACTION = 20


class Numbered:
    """Each number is the key of a `draft` and then of a `final` message, so compaction removes the drafts.

    Before every third transaction, its numbers are also sent in an `aborted` one. JSON and the schemas take turns.
    """

    def __init__(self, address: str, topic: str, partitions: int, schemas: dict[str, Any]) -> None:
        self.settings: dict[str, Any] = {"bootstrap.servers": address, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.topic, self.partitions, self.is_running = topic, partitions, True
        self.known_partitions = 0
        self.encodings = itertools.cycle(
            [None, *((int(key), fastavro.parse_schema(it)) for key, it in schemas.items())]
        )
        # The partition and offset of each number's final message.
        self.committed: list[tuple[int, int]] = []
        self.failure: Exception | None = None
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        try:
            self.produce()
        except (KafkaException, BufferError) as error:
            self.failure = error

    def produce(self) -> None:
        producer = Producer({**self.settings, "transactional.id": "numbered", "transaction.timeout.ms": TIMEOUT * 1000})
        retried(producer.init_transactions)
        for count in itertools.count():
            if not self.is_running:
                return
            if count % 3 == 0:
                self.send(producer, ["aborted"])
                retried(producer.abort_transaction)
            places = self.send(producer, ["draft", "final"])
            try:
                retried(producer.commit_transaction)
                self.committed += places
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                retried(producer.abort_transaction)
            time.sleep(0.05)

    def send(self, producer: Producer, kinds: list[str]) -> list[tuple[int, int]]:
        """Begins a transaction with the next numbers, and tells where the messages of the last kind went."""
        first, partitions = len(self.committed), self.partitions
        if partitions != self.known_partitions:
            producer.list_topics(self.topic, TIMEOUT)
            self.known_partitions = partitions
        places: dict[bytes, tuple[int, int]] = {}

        def record(_: Any, sent: Any) -> None:
            places[sent.key()] = (sent.partition(), sent.offset())

        producer.begin_transaction()
        for kind, number in itertools.product(kinds, range(first, first + NUMBERS_PER_TRANSACTION)):
            row, encoding = {"id": number, "kind": kind, "twice": 2 * number}, next(self.encodings)
            value = avro.encode(encoding[1], row, encoding[0]) if encoding else json.dumps(row).encode()
            producer.produce(self.topic, value, str(number).encode(), number % partitions, on_delivery=record)
        producer.flush(TIMEOUT)
        return list(places.values())

    def wait_for(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            if not self.thread.is_alive() or time.monotonic() > deadline:
                raise RuntimeError("the producer does not advance") from self.failure
            time.sleep(0.1)

    def advance(self) -> int:
        """Waits for some more commits, and tells how many numbers there are."""
        wanted = len(self.committed) + 3 * NUMBERS_PER_TRANSACTION
        self.wait_for(lambda: len(self.committed) >= wanted)
        return len(self.committed)

    def wait_for_compaction(self) -> None:
        """Waits until the first message of partition 0 is a final one."""
        self.advance()
        consumer = Consumer({**self.settings, "group.id": "unused", "enable.auto.commit": False})

        def is_compacted() -> bool:
            consumer.assign([TopicPartition(self.topic, 0, 0)])
            first = consumer.poll(5)
            return first is not None and first.offset() == self.committed[0][1]

        self.wait_for(is_compacted)
        consumer.close()

    def finish(self) -> str:
        """The count of the numbers, and the sums of their partitions and offsets."""
        self.is_running = False
        self.thread.join(TIMEOUT)
        if self.failure or self.thread.is_alive():
            raise RuntimeError("the producer did not finish") from self.failure
        partitions, offsets = zip(*self.committed, strict=True)
        return f"{len(offsets)}|{sum(partitions)}|{sum(offsets)}"


def retried(call: Callable[[float], None]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            call(TIMEOUT)
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise
        else:
            return
