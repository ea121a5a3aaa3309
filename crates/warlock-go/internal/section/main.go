// Command section is the driver of the benchmark's case "section" for Go.
// docs/internals/benchmarks.md has the protocol.
//
//	section warlock|warlock-reads|socket HOST:PORT TASKS LOCKS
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

// A way returns the function that runs one section of a task.
type way func(lock, counter string) func()

func main() {
	ways := map[string]func(address string) way{
		"warlock":       func(address string) way { return throughLibrary(address, false) },
		"warlock-reads": func(address string) way { return throughLibrary(address, true) },
		"socket":        throughSockets,
	}
	if len(os.Args) != 5 || ways[os.Args[1]] == nil {
		log.Fatal("usage: section warlock|warlock-reads|socket HOST:PORT TASKS LOCKS")
	}
	newTask, locks := ways[os.Args[1]](os.Args[2]), must(strconv.Atoi(os.Args[4]))
	tasks := make([]func(), must(strconv.Atoi(os.Args[3])))
	for index := range tasks {
		number := strconv.Itoa(index % locks)
		tasks[index] = newTask("lock:"+number, "counter:"+number)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		end := time.Now().Add(must(time.ParseDuration(lines.Text() + "ms")))
		counts := make(chan int)
		for _, section := range tasks {
			go func(section func()) { counts <- repeat(section, end) }(section)
		}
		sum := 0
		for range tasks {
			sum += <-counts
		}
		fmt.Println(sum)
	}
}

func repeat(section func(), end time.Time) (count int) {
	for ; count == 0 || time.Now().Before(end); count++ {
		section()
	}
	return count
}

func throughLibrary(address string, reads bool) way {
	ctx := context.Background()
	client := must(warlock.Connect(ctx, []string{address}, warlock.WithTTL(30*time.Second)))
	return func(lock, counter string) func() {
		increment := func(ctx context.Context, section *warlock.Section) error {
			value := must(must(section.Read(ctx, "GET", counter)).Int())
			return section.Write("SET", counter, value+1)
		}
		var options []warlock.LockOption
		if reads {
			options = append(options, warlock.Reads(counter))
		}
		return func() { must(0, client.WithSection(ctx, lock, increment, options...)) }
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
