// Command features is the load of bench/features. It repeats each feature of etcd's API on two clusters in turn, through etcd's own
// client, and prints a line of JSON for each round. An argument is a cluster: URL,URL,URL=PID,PID,PID.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// The cluster that was measured before finishes its background work in this time.
const settling = 300 * time.Millisecond

var (
	ctx    = context.Background()
	length = flag.Duration("for", 1500*time.Millisecond, "the length of a round")
	rounds = flag.Int("rounds", 3, "alternating rounds")
	scale  = flag.Int("scale", 1, "multiplies the numbers of keys and waiters")
	only   = flag.String("only", "", "a pattern for the features")
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type cluster struct {
	*etcd.Client
	pids []int
	// The revision before each set of keys was first written, by its prefix.
	filled map[string]int64
}

func connect(endpoints ...string) *etcd.Client {
	return must(etcd.New(etcd.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
}

func open(argument string) *cluster {
	urls, pids, _ := strings.Cut(argument, "=")
	c := &cluster{Client: connect(strings.Split(urls, ",")...), filled: map[string]int64{}}
	for pid := range strings.SplitSeq(pids, ",") {
		c.pids = append(c.pids, must(strconv.Atoi(pid)))
	}
	return c
}

// cpu reads the members' clocks of clock_getcpuclockid(3). The ticks in /proc are too coarse.
func (c *cluster) cpu() (total time.Duration) {
	for _, pid := range c.pids {
		var used unix.Timespec
		check(unix.ClockGettime(int32(^pid<<3|2), &used))
		total += time.Duration(used.Nano())
	}
	return total
}

type operation func(worker int)

type feature struct {
	name    string
	workers int
	// prepare runs once for each cluster.
	prepare func(*cluster) operation
}

type round struct {
	Feature   string  `json:"feature"`
	Workers   int     `json:"workers"`
	Cluster   int     `json:"cluster"`
	PerSecond float64 `json:"per_second"`
	CPUMicros float64 `json:"cpu_micros"`
}

func (c *cluster) measure(f feature, repeated operation) round {
	var done atomic.Int64
	var workers sync.WaitGroup
	began, cpu := time.Now(), c.cpu()
	for worker := range f.workers {
		workers.Go(func() {
			for time.Since(began) < *length {
				repeated(worker)
				done.Add(1)
			}
		})
	}
	workers.Wait()
	count := float64(done.Load())
	return round{
		Feature:   f.name,
		Workers:   f.workers,
		PerSecond: count / time.Since(began).Seconds(),
		CPUMicros: float64((c.cpu() - cpu).Microseconds()) / count,
	}
}

func main() {
	flag.Parse()
	clusters, wanted := []*cluster{open(flag.Arg(0)), open(flag.Arg(1))}, regexp.MustCompile(*only)
	for _, f := range features() {
		if !wanted.MatchString(f.name) {
			continue
		}
		operations := []operation{f.prepare(clusters[0]), f.prepare(clusters[1])}
		for turn := range 2 * *rounds {
			// Each goes first in every other round.
			side := (turn + turn/2) % 2
			time.Sleep(settling)
			result := clusters[side].measure(f, operations[side])
			result.Cluster = side
			check(json.NewEncoder(os.Stdout).Encode(result))
		}
	}
}
