// Command section is the driver of the benchmark's case "section" for Go.
// docs/internals/benchmarks.md has the protocol.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"warlock.example/warlock"
)

func main() {
	ctx := context.Background()
	clients := make([]*warlock.Client, must(strconv.Atoi(os.Args[3])))
	for index := range clients {
		clients[index] = must(warlock.Connect(ctx, os.Args[2:3], warlock.WithTTL(30*time.Second)))
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		end := time.Now().Add(must(time.ParseDuration(lines.Text() + "ms")))
		counts := make(chan int)
		for _, client := range clients {
			go func(client *warlock.Client) { counts <- must(count(ctx, client, end)) }(client)
		}
		sum := 0
		for range clients {
			sum += <-counts
		}
		fmt.Println(sum)
	}
}

func count(ctx context.Context, client *warlock.Client, end time.Time) (sections int, err error) {
	for ; err == nil && time.Now().Before(end); sections++ {
		err = client.WithSection(ctx, "lock", increment)
	}
	return sections, err
}

func increment(ctx context.Context, section *warlock.Section) error {
	reply, err := section.Read(ctx, "GET", "counter")
	if err != nil {
		return err
	}
	// The harness checks the sum, so a value that is no number shows there.
	counter, _ := reply.Int()
	return section.Write("SET", "counter", counter+1)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
