package clients

// Libraries that are given all three members, and so send each request to another one.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

func TestEndpointsOfPython(t *testing.T) {
	line := []string{"../../../scripts/python", "--group", "grpc", "c_core.py"}
	succeed(t, append(line, startKuberaft(t, false).addresses()...)...)
}

func TestEndpointsTransactions(t *testing.T) {
	client := startKuberaft(t, *underTLS).client(t)
	const transfers = 150
	for _, isolation := range []concurrency.Isolation{concurrency.SerializableSnapshot, concurrency.Serializable} {
		from, to := fmt.Sprint(isolation, "/from"), fmt.Sprint(isolation, "/to")
		for range transfers {
			_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
				add(stm, from, -1)
				add(stm, to, 1)
				return nil
			}, concurrency.WithIsolation(isolation), concurrency.WithAbortContext(within(t, stuck)))
			check(t, err)
		}
		got := string(list(t, client, to).Kvs[0].Value)
		check(t, unless(got == strconv.Itoa(transfers), "%s of %d transfers have arrived", got, transfers))
	}
}

func add(stm concurrency.STM, key string, amount int) {
	balance := 0
	if text := stm.Get(key); text != "" {
		balance = must(strconv.Atoi(text))
	}
	stm.Put(key, strconv.Itoa(balance+amount))
}

func TestEndpointsMutex(t *testing.T) {
	client, ctx := startKuberaft(t, *underTLS).client(t), within(t, stuck)
	const workers, turns = 4, 25
	increment := func(session *concurrency.Session) error {
		mutex := concurrency.NewMutex(session, "lock")
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		read, err := client.Get(ctx, "counter")
		if err != nil {
			return err
		}
		_, err = client.Put(ctx, "counter", strconv.Itoa(must(strconv.Atoi(string(read.Kvs[0].Value)))+1))
		return errors.Join(err, mutex.Unlock(ctx))
	}
	must(client.Put(ctx, "counter", "0"))
	var group sync.WaitGroup
	failures := make([]error, workers)
	for worker := range workers {
		session := must(concurrency.NewSession(client))
		group.Go(func() {
			for range turns {
				failures[worker] = errors.Join(failures[worker], increment(session))
			}
		})
	}
	group.Wait()
	check(t, errors.Join(failures...))
	got := string(list(t, client, "counter").Kvs[0].Value)
	check(t, unless(got == strconv.Itoa(workers*turns), "the counter is %s", got))
}

// A registry lists serializably, and watches from there. So it may list too little, but must then hear of the rest.
func TestEndpointsNaming(t *testing.T) {
	client := startKuberaft(t, *underTLS).client(t)
	for round := range 100 {
		service := fmt.Sprint("services/", round)
		manager := must(endpoints.NewManager(client, service))
		ctx, cancel := context.WithCancel(within(t, stuck))
		check(t, manager.AddEndpoint(ctx, service+"/a", endpoints.Endpoint{Addr: "a:1"}))
		updates := must(manager.NewWatchChannel(ctx))
		added := <-updates
		check(t, unless(len(added) == 1 && added[0].Op == endpoints.Add, "the first update is %v", added))
		check(t, manager.DeleteEndpoint(ctx, service+"/a"))
		deleted := <-updates
		check(t, unless(len(deleted) == 1 && deleted[0].Op == endpoints.Delete, "the second update is %v", deleted))
		cancel()
	}
}
