"""librdkafka's mock cluster. The Python package can start one, but only the C library can create and trim its topics."""

import ctypes
from importlib.metadata import files

PRODUCER = 0
# The last versions of Fetch and Metadata that name topics, by the key of the request.
LAST_WITHOUT_IDS = {1: 12, 3: 9}


class MockCluster:
    """One broker, which keeps the last 5 MiB of each partition."""

    def __init__(self) -> None:
        library = next(file for file in files("confluent-kafka") or [] if file.name.startswith("librdkafka"))
        self.library = ctypes.CDLL(str(library.locate()))
        self.library.rd_kafka_new.restype = ctypes.c_void_p
        self.library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
        self.library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        client = self.library.rd_kafka_new(PRODUCER, None, ctypes.create_string_buffer(512), ctypes.c_size_t(512))
        self.cluster = ctypes.c_void_p(self.library.rd_kafka_mock_cluster_new(ctypes.c_void_p(client), 1))
        self.port = int(self.library.rd_kafka_mock_cluster_bootstraps(self.cluster).rsplit(b":")[-1])

    def advertise(self, port: int) -> None:
        self.library.rd_kafka_mock_broker_set_host_port(self.cluster, 1, b"127.0.0.1", port)

    def create(self, topic: str, partitions: int) -> None:
        check(self.library.rd_kafka_mock_topic_create(self.cluster, topic.encode(), partitions, 1))

    def omit_topic_ids(self) -> None:
        for api, version in LAST_WITHOUT_IDS.items():
            check(self.library.rd_kafka_mock_set_apiversion(self.cluster, api, 0, version))

    def delete(self, topic: str) -> None:
        check(self.library.rd_kafka_mock_topic_delete(self.cluster, topic.encode()))

    def trim(self, topic: str, partition: int, before: int) -> None:
        offset = ctypes.c_int64(before)
        check(self.library.rd_kafka_mock_partition_delete_records(self.cluster, topic.encode(), partition, offset))


def check(code: int) -> None:
    if code:
        raise RuntimeError(f"the mock cluster answered with error {code}")
