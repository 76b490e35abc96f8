package robustness

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/model"
)

// What `kuberaft debug log -o json` prints.
type (
	record struct {
		TruncateFrom *uint64 `json:"truncate_from"`
		Entries      []entry
		Summary      *struct {
			First uint64 `json:"first_index"`
			Last  uint64 `json:"last_index"`
		}
	}
	entry struct {
		Index, Term uint64
		Type, Error string
		Command     *command
	}
	command struct {
		Kind     string
		Lease    string // of a grant or a revocation, in hexadecimal
		Revision int64  // of a compaction
		Compares []struct {
			Key, Target, Relation string
			Value                 int64
		}
		Success, Failure []operation
	}
	operation struct {
		Op, Key, Value, Lease string
		End                   string `json:"range_end"`
	}
)

// persistedRequests replaces the suite's reader of etcd's WAL. It merges the Raft logs of the stopped members, which must
// agree and leave no gap. Nothing here comes from a watch or from an answer to a client.
func persistedRequests(program string, cluster *e2e.EtcdProcessCluster) (requests []model.EtcdRequest, err error) {
	merged := map[uint64]entry{}
	for _, m := range cluster.Procs {
		log, err := readLog(program, m.Config().DataDirPath)
		if err != nil {
			return nil, fmt.Errorf("log of %s: %w", m.Config().Name, err)
		}
		for index, e := range log {
			if other, ok := merged[index]; ok && !reflect.DeepEqual(e, other) {
				return nil, fmt.Errorf("the logs differ at entry %d: %+v and %+v", index, e, other)
			}
			merged[index] = e
		}
	}
	first := uint64(1)
	if *follow != "" { // The log begins after the seed.
		first = slices.Min(slices.Collect(maps.Keys(merged)))
	}
	for index := first; index < first+uint64(len(merged)); index++ {
		e, ok := merged[index]
		if !ok || e.Error != "" {
			return nil, fmt.Errorf("entry %d is missing or unreadable: %s", index, e.Error)
		}
		if e.Command == nil {
			continue
		}
		request, err := e.Command.request()
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		if request != nil {
			requests = append(requests, *request)
		}
	}
	return requests, nil
}

// A log's first segment is small, so a long round fills it, and the member drops it after a checkpoint. No round fills the second.
// The hard links that keep it are inside the data directory, so that they go with a member that is replaced.
const logFolder, keptFolder = "data/wal", "kept-wal"

// keepSegments must be called before the traffic begins.
func keepSegments(dataDir string) error {
	if err := os.Mkdir(filepath.Join(dataDir, keptFolder), 0o700); err != nil {
		return err
	}
	count, err := linkSegments(filepath.Join(dataDir, logFolder), filepath.Join(dataDir, keptFolder))
	if count == 0 {
		return fmt.Errorf("%s has no segment in %s", dataDir, logFolder)
	}
	return err
}

func linkSegments(from, to string) (int, error) {
	names, err := fs.Glob(os.DirFS(from), strings.Repeat("[0-9a-f]", 16))
	for _, name := range names {
		if failure := os.Link(filepath.Join(from, name), filepath.Join(to, name)); !errors.Is(failure, fs.ErrExist) {
			err = errors.Join(err, failure)
		}
	}
	return len(names), err
}

func readLog(program, dataDir string) (map[uint64]entry, error) {
	// If the member has installed a snapshot since, the program ignores the segments before it.
	if _, err := linkSegments(filepath.Join(dataDir, keptFolder), filepath.Join(dataDir, logFolder)); err != nil {
		return nil, err
	}
	text, err := exec.Command(program, "debug", "log", "-o", "json", dataDir).Output()
	if err != nil {
		return nil, err
	}
	log := map[uint64]entry{}
	for line := range bytes.Lines(text) {
		var r record
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, err
		}
		if r.TruncateFrom != nil {
			maps.DeleteFunc(log, func(index uint64, _ entry) bool { return index >= *r.TruncateFrom })
		}
		for _, e := range r.Entries {
			log[e.Index] = e
		}
		if s := r.Summary; s != nil { // What lies before an installed snapshot may never have been committed.
			maps.DeleteFunc(log, func(index uint64, _ entry) bool { return s.First == 0 || index < s.First || index > s.Last })
		}
	}
	return log, nil
}

// request returns nil for a command that changes nothing that the model knows.
func (c *command) request() (*model.EtcdRequest, error) {
	switch c.Kind {
	case "txn":
		return c.transaction()
	case "grant":
		return &model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: leaseID(c.Lease)}}, nil
	case "revoke":
		return &model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: leaseID(c.Lease)}}, nil
	case "compact":
		return &model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: c.Revision}}, nil
	case "set_quota", "note_remaining", "renew":
		return nil, nil
	case "access": // The steps of a follower, too. What it has copied is taken from the source's own log.
		return nil, nil
	}
	return nil, fmt.Errorf("the model has no command of the kind %q", c.Kind)
}

func (c *command) transaction() (*model.EtcdRequest, error) {
	txn := &model.TxnRequest{OperationsOnSuccess: operations(c.Success), OperationsOnFailure: operations(c.Failure)}
	for _, compare := range c.Compares {
		switch compare.Target + compare.Relation {
		case "mod_revision=":
			txn.Conditions = append(txn.Conditions, model.EtcdCondition{Key: compare.Key, ExpectedRevision: compare.Value})
		case "version=":
			txn.Conditions = append(txn.Conditions, model.EtcdCondition{Key: compare.Key, ExpectedVersion: compare.Value})
		default:
			return nil, fmt.Errorf("unknown compare %+v", compare)
		}
	}
	return &model.EtcdRequest{Type: model.Txn, Txn: txn}, nil
}

func operations(ops []operation) (out []model.EtcdOperation) {
	for _, op := range ops {
		switch {
		case op.Op == "put":
			out = append(out, model.EtcdOperation{Type: model.PutOperation,
				Put: model.PutOptions{Key: op.Key, Value: model.ToValueOrHash(op.Value), LeaseID: leaseID(op.Lease)}})
		case op.Op == "delete" && op.End == "":
			out = append(out, model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: op.Key}})
		case op.Op == "range":
			out = append(out, model.EtcdOperation{Type: model.RangeOperation, Range: model.RangeOptions{Start: op.Key, End: op.End}})
		default:
			panic(fmt.Sprintf("unknown operation %+v", op))
		}
	}
	return out
}

func leaseID(text string) int64 {
	value, err := strconv.ParseUint(text, 16, 64)
	if err != nil {
		panic(err)
	}
	return int64(value)
}
