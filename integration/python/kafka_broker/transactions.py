"""`read_committed` (KIP-98), which the mock ignores. It serves one topic, and one partition in each fetch."""

import re
import struct
from dataclasses import dataclass, field

FETCH_V16, LIST_OFFSETS_V7 = (1, 16), (2, 7)
# Where these requests have their isolation level, and a fetch's response its partition and its aborted transactions.
ISOLATION = {FETCH_V16: 13, LIST_OFFSETS_V7: 5}
PARTITION, ABORTED = 29, 59
# The length, leader epoch, magic byte, CRC and attributes of a batch that ends a transaction.
MARKER = re.compile(rb"\x00\x00\x00(.)....\x02(\x00{4})\x00\x30", re.DOTALL)


@dataclass
class Transactions:
    """The partitions and offsets of their messages."""

    open: set[tuple[int, int]] = field(default_factory=set)
    aborted: set[tuple[int, int]] = field(default_factory=set)

    def isolated(self, api: tuple[int, int], request: bytes, reply: bytes) -> bytes:
        if api not in ISOLATION or not request[ISOLATION[api]]:
            return reply
        return self.with_aborted(with_checksums(reply)) if api == FETCH_V16 else self.with_stable_offset(reply)

    def with_stable_offset(self, reply: bytes) -> bytes:
        """The partitions come after the topic's name, in 27 bytes each."""
        mended = bytearray(reply)
        for at in range(7 + reply[6], len(reply) - 2, 27):
            partition, end = struct.unpack_from(">i10xq", reply, at)
            stable = min([end, *(offset for other, offset in self.open if other == partition)])
            struct.pack_into(">q", mended, at + 14, stable)
        return bytes(mended)

    def with_aborted(self, reply: bytes) -> bytes:
        """The mock returns one batch, after the preferred replica and the varint of its length."""
        batch = re.sub(rb"\A[\x80-\xff]*.", b"", reply[ABORTED + 5 :], flags=re.DOTALL)
        offset, producer = batch[:8], batch[43:51]
        if (int.from_bytes(reply[PARTITION : PARTITION + 4], "big"), int.from_bytes(offset, "big")) not in self.aborted:
            return reply
        return reply[:ABORTED] + b"\2" + producer + offset + b"\0" + reply[ABORTED + 1 :]


def with_checksums(reply: bytes) -> bytes:
    """The mock leaves the CRC-32C of its transaction markers at zero."""
    mended = bytearray(reply)
    for marker in MARKER.finditer(reply):
        crc = 0xFFFFFFFF
        for byte in reply[marker.end(2) : marker.end(1) + marker[1][0]]:
            crc ^= byte
            for _ in range(8):
                crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
        mended[marker.start(2) : marker.end(2)] = (crc ^ 0xFFFFFFFF).to_bytes(4, "big")
    return bytes(mended)
