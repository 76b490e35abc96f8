package clients

import (
	"context"
	"errors"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestMembers grows a cluster as kubeadm does, and then moves a member to another address. A real etcd passes it, too.
func TestMembers(t *testing.T) {
	t.Run("etcd", func(t *testing.T) { changeMembers(t, startEtcd(t, *underTLS)) })
	t.Run("kuberaft", func(t *testing.T) { changeMembers(t, startKuberaft(t, *underTLS)) })
}

func changeMembers(t *testing.T, c cluster) {
	client, ctx := c.find(t, *atLeader).client(t), within(t, stuck)
	refused := func(err, expected error) {
		t.Helper()
		check(t, unless(errors.Is(err, expected), "expected %q, got %v", expected, err))
	}
	n := newNode(t, len(c), c[0].certificates, c[0].program)
	var added *clientv3.MemberAddResponse
	waitFor(t, "a healthy cluster", func(ctx context.Context) (err error) {
		added, err = client.MemberAddAsLearner(ctx, []string{n.peerURL})
		return err
	})
	id := added.Member.ID
	check(t, unless(len(added.Members) == 4, "the members are %v", added.Members))
	for _, member := range added.Members {
		check(t, unless((member.ID == id) == (member.Name == "" && member.IsLearner), "a member is %v", member))
	}
	_, err := client.MemberAdd(ctx, []string{c[0].peerURL})
	refused(err, rpctypes.ErrPeerURLExist)
	_, err = client.MemberPromote(ctx, id)
	refused(err, rpctypes.ErrMemberLearnerNotReady)

	c = append(c, n)
	n.launch(t, c, "existing")
	waitFor(t, "the promotion", func(ctx context.Context) error {
		_, err := client.MemberPromote(ctx, id)
		return err
	})
	c.waitUntilReady(t)
	check(t, unless(n.status(t).Header.MemberId == id, "the node does not have the id that was returned"))

	cluster{n}.kill(t)
	_, err = client.MemberUpdate(ctx, id, []string{c[0].peerURL})
	refused(err, rpctypes.ErrPeerURLExist)
	n.peerURL = "http://" + freeAddress()
	for _, member := range must(client.MemberUpdate(ctx, id, []string{n.peerURL})).Members {
		check(t, unless((member.ID == id) == slices.Contains(member.PeerURLs, n.peerURL), "a member is %v", member))
	}
	n.launch(t, c, "existing")
	c.checkHashes(t, must(client.Put(ctx, "moved", "")).Header.Revision)
}
