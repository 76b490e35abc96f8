package clients

import (
	"context"
	"math/rand/v2"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// calls is what the load under kills needs of a client library. A write returns its revision, or 0 if it wrote nothing.
type calls interface {
	get(ctx context.Context, key string) (string, error)
	put(ctx context.Context, key, value string, lease int64) (int64, error)
	swap(ctx context.Context, key, expected, value string) (int64, error)
	grant(ctx context.Context, ttl int64) (int64, error)
	renew(ctx context.Context, lease int64) error
	revoke(ctx context.Context, lease int64)
	lock(ctx context.Context, lease int64) error
}

type goCalls struct{ *clientv3.Client }

func (c goCalls) get(ctx context.Context, key string) (string, error) {
	answer, err := c.Get(ctx, key)
	if err != nil || len(answer.Kvs) == 0 {
		return "", err
	}
	return string(answer.Kvs[0].Value), nil
}

func (c goCalls) put(ctx context.Context, key, value string, lease int64) (int64, error) {
	answer, err := c.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(lease)))
	if err != nil {
		return 0, err
	}
	return answer.Header.Revision, nil
}

func (c goCalls) swap(ctx context.Context, key, expected, value string) (int64, error) {
	isExpected := clientv3.Compare(clientv3.Value(key), "=", expected)
	answer, err := c.Txn(ctx).If(isExpected).Then(clientv3.OpPut(key, value)).Commit()
	if err != nil || !answer.Succeeded {
		return 0, err
	}
	return answer.Header.Revision, nil
}

func (c goCalls) grant(ctx context.Context, ttl int64) (int64, error) {
	lease, err := c.Grant(ctx, ttl)
	if err != nil {
		return 0, err
	}
	return int64(lease.ID), nil
}

func (c goCalls) renew(ctx context.Context, lease int64) error {
	_, err := c.KeepAliveOnce(ctx, clientv3.LeaseID(lease))
	return err
}

func (c goCalls) revoke(ctx context.Context, lease int64) {
	c.Revoke(ctx, clientv3.LeaseID(lease))
}

// lock uses the Lock service or clientv3's own recipe. The two must exclude each other, too.
func (c goCalls) lock(ctx context.Context, lease int64) error {
	// The session renews the lease until the context ends.
	session, err := concurrency.NewSession(c.Client, concurrency.WithLease(clientv3.LeaseID(lease)), concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	if rand.IntN(2) == 0 {
		return concurrency.NewMutex(session, "lock").Lock(ctx)
	}
	_, err = v3lockpb.NewLockClient(c.ActiveConnection()).Lock(ctx, &v3lockpb.LockRequest{Name: []byte("lock"), Lease: lease})
	return err
}
