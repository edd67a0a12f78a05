package ctl

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/flagutil"
	"stolon/internal/store"
)

// thinker is a standard input that runs do before it answers a question with yes.
type thinker struct {
	do   func()
	text io.Reader
}

func (a *thinker) Read(b []byte) (int, error) {
	if a.do != nil {
		a.do()
		a.do = nil
	}
	return a.text.Read(b)
}

func yesAfter(do func()) io.Reader { return &thinker{do: do, text: strings.NewReader("yes\n")} }

// The operator has agreed to replace the cluster that was there when the question was asked.
func TestInitReplacesOnlyTheClusterThatWasThere(t *testing.T) {
	b := newBench(t)
	b.load("async")
	theirs := cluster.New("another", b.data().Cluster.Spec, b.system(nil, nil, nil).Now())
	b.stdin = yesAfter(func() { b.put(b.store.ClusterDataKey(), string(store.Encode(theirs))) })
	if r := b.run("", "init"); r.code != 1 || !strings.Contains(r.errout, "the cluster data was created or replaced in the meantime; nothing was written") {
		t.Errorf("init when another user has created a cluster before the answer: %+v", r)
	}
	if uid := b.data().Cluster.UID; uid != "another" {
		t.Errorf("the cluster data is that of %s", uid)
	}
	// The present sentinels go on writing while the operator thinks.
	b.stdin = yesAfter(func() { b.put(b.store.ClusterDataKey(), string(store.Encode(theirs))) })
	if r := b.run("", "init"); r.code != 0 || b.data().Cluster.UID != "0badcafe" {
		t.Errorf("init when the same cluster has changed before the answer: %+v", r)
	}
}

// recorder is a backend that remembers the writes.
type recorder struct {
	store.Backend
	again []func(context.Context) error
	loses bool // the answer to each write
}

func (r *recorder) Commit(ctx context.Context, conds []store.Condition, ops []store.Op) (int64, error) {
	r.again = append(r.again, func(ctx context.Context) error {
		_, err := r.Backend.Commit(ctx, conds, ops)
		return err
	})
	revision, err := r.Backend.Commit(ctx, conds, ops)
	if r.loses {
		err = store.ErrOutcome
	}
	return revision, err
}

// runRecorded runs stolonctl with a recorder.
func (b *bench) runRecorded(stdin, args string, loses bool) (r result, sent *recorder) {
	var out, errout bytes.Buffer
	w := b.system(strings.NewReader(stdin), &out, &errout)
	open := w.OpenStore
	w.OpenStore = func(c *flagutil.Common) (*store.Client, error) {
		st, err := open(c)
		sent = &recorder{Backend: st.Backend, loses: loses}
		return st.With(sent), err
	}
	code := Run(strings.Fields(args), w)
	return result{code, out.String(), errout.String()}, sent
}

// A store member that was frozen may carry out a request after the client has repeated it with
// another member (doc/protocol.md C7). The new cluster must not begin once more then.
func TestALateWriteReplacesNoCluster(t *testing.T) {
	good := func() string {
		b := newBench(t)
		b.load("async")
		return b.ok("", "clusterdata", "read")
	}()
	for _, args := range []string{"init --yes", "clusterdata write --yes"} {
		b := newBench(t)
		b.load("sync")
		r, sent := b.runRecorded(good, args, false)
		if r.code != 0 {
			t.Fatalf("%s: %+v", args, r)
		}
		cd := b.data()
		cd.Cluster.ChangeTime = cd.Cluster.ChangeTime.Add(1)
		b.put(b.store.ClusterDataKey(), string(store.Encode(cd)))
		for _, write := range sent.again {
			if err := write(t.Context()); !errors.Is(err, store.ErrConflict) {
				t.Errorf("%s: the write is carried out again after a later one: %v, want a conflict", args, err)
			}
		}
	}
}

func TestInitFindsOutWhetherItHasWritten(t *testing.T) {
	b := newBench(t)
	b.load("async")
	if r, sent := b.runRecorded("", "init --yes", true); r.code != 0 || len(sent.again) != 1 {
		t.Errorf("init whose answer was lost: %+v after %d writes, want success after one", r, len(sent.again))
	}
}
