"""Prints the address of the primary of a group, and again at each change. Arguments: ADDRESS GROUP."""

import json
import sys

import grpc

from primacy.v1.directory_pb2 import GetPrimaryRequest, WatchRequest
from primacy.v1.directory_pb2_grpc import DirectoryStub

# A node answers UNAVAILABLE while the leader changes.
RETRY = {
    "maxAttempts": 5,
    "initialBackoff": "0.5s",
    "maxBackoff": "4s",
    "backoffMultiplier": 2,
    "retryableStatusCodes": ["UNAVAILABLE"],
}
SERVICE_CONFIG = json.dumps(
    {"methodConfig": [{"name": [{"service": "primacy.v1.Directory"}], "retryPolicy": RETRY}]}
)


def follow(address: str, group: str) -> None:
    with grpc.insecure_channel(address, [("grpc.service_config", SERVICE_CONFIG)]) as channel:
        directory = DirectoryStub(channel)

        primary = directory.GetPrimary(GetPrimaryRequest(group=group))
        if primary.HasField("address"):
            print(primary.address, flush=True)

        # A watch from the revision of the answer misses no change.
        for response in directory.Watch(WatchRequest(groups=[group], from_revision=primary.revision)):
            for event in response.events:
                if event.HasField("primary_changed"):
                    print(event.primary_changed.address, flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("arguments: ADDRESS GROUP")
    follow(sys.argv[1], sys.argv[2])
