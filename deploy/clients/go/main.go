// Prints the address of the primary of a group, and again at each change. Arguments: ADDRESS GROUP.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	primacyv1 "example/primacy/v1"
)

// A node answers UNAVAILABLE while the leader changes.
const serviceConfig = `{"methodConfig": [{
	"name": [{"service": "primacy.v1.Directory"}],
	"retryPolicy": {
		"maxAttempts": 5,
		"initialBackoff": "0.5s",
		"maxBackoff": "4s",
		"backoffMultiplier": 2,
		"retryableStatusCodes": ["UNAVAILABLE"]
	}
}]}`

func main() {
	if len(os.Args) != 3 {
		log.Fatal("arguments: ADDRESS GROUP")
	}
	log.Fatal(follow(context.Background(), os.Args[1], os.Args[2]))
}

func follow(ctx context.Context, address, group string) error {
	connection, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultServiceConfig(serviceConfig))
	if err != nil {
		return err
	}
	defer connection.Close()
	directory := primacyv1.NewDirectoryClient(connection)

	primary, err := directory.GetPrimary(ctx, &primacyv1.GetPrimaryRequest{Group: group})
	if err != nil {
		return err
	}
	if primary.Address != nil {
		fmt.Println(primary.GetAddress())
	}

	// A watch from the revision of the answer misses no change.
	watch, err := directory.Watch(ctx, &primacyv1.WatchRequest{Groups: []string{group}, FromRevision: &primary.Revision})
	if err != nil {
		return err
	}
	for {
		response, err := watch.Recv()
		if err != nil {
			return err
		}
		for _, event := range response.Events {
			if changed := event.GetPrimaryChanged(); changed != nil {
				fmt.Println(changed.Address)
			}
		}
	}
}
