// Command server is a key-value service on hashicorp/raft, with mistakes and harmless variations.
//
// Its arguments are its address, those of the cluster, and the names of the variations. With "join", it
// waits to be added. With "recover", it makes itself the only member.
package main

import (
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	bolt "github.com/hashicorp/raft-boltdb/v2"

	"program/squallobserver"
)

func has(variation string) bool {
	return slices.Contains(strings.Fields(strings.Join(os.Args[3:], " ")), variation)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func voters(ips ...string) (members raft.Configuration) {
	for _, ip := range ips {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(ip), Address: address(ip)})
	}
	return members
}

func address(ip string) raft.ServerAddress {
	return raft.ServerAddress(ip + ":7000")
}

func main() {
	ip := os.Args[1]
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(ip)
	config.LogLevel = "INFO"

	logs := must(bolt.NewBoltStore("log.db"))
	snapshots := must(raft.NewFileSnapshotStore(".", 2, os.Stderr))
	transport := must(raft.NewTCPTransport(string(address(ip)), nil, 2, 5*time.Second, os.Stderr))
	if has("recover") {
		check(raft.RecoverCluster(config, openStore(), logs, logs, snapshots, transport, voters(ip)))
	}

	state := openStore()
	if has("skips-applied") {
		config.NoSnapshotRestoreOnStart = true
		state.restoreIfBehind(snapshots)
	}
	var fsm raft.FSM = state
	if has("batches") {
		fsm = batchingStore{state}
	}
	if has("tables") {
		fsm = tableStore{state, state}
	}

	node := must(squallobserver.NewRaft(config, fsm, logStore{logs}, stableStore{logs, snapshots}, snapshots, transport))
	if !has("join") {
		node.BootstrapCluster(voters(strings.Split(os.Args[2], ",")...))
	}
	handleRequests(node, state)
	log.Fatal(http.ListenAndServe(ip+":8000", nil))
}

// succeeds waits for a future, and responds with an error if it fails.
func succeeds(w http.ResponseWriter, future raft.Future) bool {
	err := future.Error()
	if err == raft.ErrNotLeader {
		w.WriteHeader(http.StatusMisdirectedRequest)
	} else if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	return err == nil
}

func handleRequests(node *raft.Raft, state *store) {
	http.HandleFunc("PUT /keys/{key}", func(w http.ResponseWriter, r *http.Request) {
		value, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		succeeds(w, node.Apply([]byte(r.PathValue("key")+"="+string(value)), 0))
	})
	http.HandleFunc("DELETE /keys/{key}", func(w http.ResponseWriter, r *http.Request) {
		succeeds(w, node.Apply([]byte(r.PathValue("key")), 0))
	})
	http.HandleFunc("GET /keys/{key}", func(w http.ResponseWriter, r *http.Request) {
		if !succeeds(w, confirmRead(node)) {
			return
		}
		value, exists := state.get(r.PathValue("key"))
		if !exists {
			w.WriteHeader(http.StatusNotFound)
		}
		io.WriteString(w, value)
	})

	// This appends many entries at once, without waiting for them.
	http.HandleFunc("PUT /burst/{count}", func(w http.ResponseWriter, r *http.Request) {
		for range must(strconv.Atoi(r.PathValue("count"))) {
			node.Apply([]byte("burst=1"), 0)
		}
	})

	http.HandleFunc("PUT /members/{ip}", func(w http.ResponseWriter, r *http.Request) {
		ip := r.PathValue("ip")
		succeeds(w, node.AddVoter(raft.ServerID(ip), address(ip), 0, 0))
	})
	http.HandleFunc("DELETE /members/{ip}", func(w http.ResponseWriter, r *http.Request) {
		succeeds(w, node.RemoveServer(raft.ServerID(r.PathValue("ip")), 0, 0))
	})
}

// confirmRead returns a future that succeeds once the state includes every acknowledged write.
func confirmRead(node *raft.Raft) raft.Future {
	// This waits for the log to be committed, but AppliedIndex includes the entries that are only queued.
	if has("trusts-applied-index") && node.AppliedIndex() == node.LastIndex() {
		return node.VerifyLeader()
	}
	return node.Barrier(0)
}
