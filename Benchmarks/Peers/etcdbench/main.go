// Command etcdbench starts three etcd servers on loopback, and measures what a lease client would ask of their leader.
// It prints one line of JSON for each element of -cells, which has the form operation:calls-in-flight.
//
//	claim      a transaction that puts a new key with a lease, if the key does not exist
//	extend     a transaction that puts one of 10,000 keys with a lease, if its value is unchanged
//	batch128   a transaction with 128 puts, which is etcd's default limit; counted as 128 operations
//	keepalive  a message on an open stream; the leader answers from memory, and replicates nothing
//	lock       takes and releases a mutex of the worker's own; the clients know all three servers
//	lockshared the same with one mutex for all workers
//	lockcommand runs "etcdctl lock"
//	handover   releases a mutex at the leader while another client waits for it at a follower
//	watch      writes 100 keys a second while 10,000 watchers follow 2,000 keys
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
)

const keys, leaseCount = 10000, 100

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcdbench:", err)
		stopAll()
		os.Exit(1)
	}
}

var servers []*exec.Cmd

func stopAll() {
	for _, c := range servers {
		c.Process.Signal(syscall.SIGKILL)
	}
	for _, c := range servers {
		c.Wait()
	}
}

func freePorts(count int) (ports []int) {
	for len(ports) < count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(err)
		defer listener.Close()
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
	}
	return ports
}

// secure makes etcd do the work that Holdfast always does: TLS on all connections, and an account with limited rights.
// The client logs in with its certificate, which is etcd's cheapest way.
var secure = flag.Bool("secure", false, "use TLS and an account")
var clientTLS *tls.Config

func connect(config clientv3.Config) (*clientv3.Client, error) {
	config.TLS = clientTLS
	return clientv3.New(config)
}

func run(dir string, command string) {
	words := strings.Fields(command)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		must(fmt.Errorf("%s: %s", command, output))
	}
}

func certify(dir string, name string, options string) {
	run(dir, fmt.Sprintf("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%[1]s "+
		"-keyout %[1]s.key -out %[1]s.crt -addext subjectAltName=IP:127.0.0.1 %s", name, options))
}

// logIn selects the certificate for etcdctl and for the client library.
func logIn(dir string, user string) {
	authority, certificate, key := dir+"/authority.crt", dir+"/"+user+".crt", dir+"/"+user+".key"
	for name, path := range map[string]string{"CACERT": authority, "CERT": certificate, "KEY": key} {
		must(os.Setenv("ETCDCTL_"+name, path))
	}
	pair, err := tls.LoadX509KeyPair(certificate, key)
	must(err)
	text, err := os.ReadFile(authority)
	must(err)
	clientTLS = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	clientTLS.RootCAs.AppendCertsFromPEM(text)
}

func start(dir string) (eps []string) {
	must(os.RemoveAll(dir))
	must(os.MkdirAll(dir, 0755))
	ports := freePorts(6)
	dir, err := filepath.Abs(dir)
	must(err)
	scheme, options := "http", []string{}
	if *secure {
		scheme = "https"
		certify(dir, "authority", "")
		for _, name := range []string{"server", "app", "root"} {
			certify(dir, name, "-CA authority.crt -CAkey authority.key -addext basicConstraints=CA:false")
		}
		for _, side := range []string{"--", "--peer-"} {
			options = append(options, side+"cert-file="+dir+"/server.crt", side+"key-file="+dir+"/server.key",
				side+"trusted-ca-file="+dir+"/authority.crt", side+"client-cert-auth")
		}
		logIn(dir, "root")
	}
	url := func(i int) string { return fmt.Sprintf("%s://127.0.0.1:%d", scheme, ports[i]) }
	var cluster []string
	for i := 0; i < 3; i++ {
		cluster = append(cluster, fmt.Sprintf("n%d=%s", i, url(3+i)))
	}
	for i := 0; i < 3; i++ {
		log, err := os.Create(filepath.Join(dir, fmt.Sprintf("log.%d", i)))
		must(err)
		cmd := exec.Command("etcd", "--name", fmt.Sprintf("n%d", i), "--data-dir", filepath.Join(dir, strconv.Itoa(i)),
			"--listen-client-urls", url(i), "--advertise-client-urls", url(i),
			"--listen-peer-urls", url(3+i), "--initial-advertise-peer-urls", url(3+i),
			"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "new",
			"--quota-backend-bytes", "8589934592", "--logger", "zap", "--log-level", "warn")
		cmd.Args = append(cmd.Args, options...)
		cmd.Stdout, cmd.Stderr = log, log
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(cmd.Start())
		servers = append(servers, cmd)
		eps = append(eps, fmt.Sprintf("127.0.0.1:%d", ports[i]))
	}
	if *secure {
		leader := leaderOf(eps)
		for _, command := range []string{"user add root --no-password", "user grant-role root root", "role add locks",
			"role grant-permission locks readwrite --from-key !", "user add app --no-password", "user grant-role app locks",
			"auth enable"} {
			run(dir, "etcdctl --endpoints="+leader+" "+command)
		}
		logIn(dir, "app")
	}
	return eps
}

func leaderOf(eps []string) string {
	for try := 0; try < 150; try++ {
		time.Sleep(200 * time.Millisecond)
		for _, ep := range eps {
			c, err := connect(clientv3.Config{Endpoints: []string{ep}, DialTimeout: time.Second})
			if err != nil {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			st, err := c.Status(ctx, ep)
			cancel()
			c.Close()
			if err == nil && st.Leader == st.Header.MemberId {
				return ep
			}
		}
	}
	must(fmt.Errorf("no leader"))
	return ""
}

type result struct {
	OpsSec  float64 `json:"ops_per_s"`
	Latency float64 `json:"latency_ms"`
	Errors  int64   `json:"errors"`
}

type bench struct {
	clients []*clientv3.Client
	leases  []clientv3.LeaseID
	value   string
	next    int64
}

func (b *bench) key(i int) string { return fmt.Sprintf("/lease/singular/model/app-%05d", i) }

// worker returns one operation of the given kind, for one worker to repeat.
func (b *bench) worker(op string, w int) (func() error, int) {
	ctx := context.Background()
	cli := b.clients[w%len(b.clients)]
	lease := clientv3.WithLease(b.leases[w%len(b.leases)])
	rnd := rand.New(rand.NewSource(int64(w)))
	switch op {
	case "claim":
		return func() error {
			k := fmt.Sprintf("/claim/singular/model/app-%09d", atomic.AddInt64(&b.next, 1))
			r, err := cli.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(k), "=", 0)).
				Then(clientv3.OpPut(k, b.value, lease)).Commit()
			if err == nil && !r.Succeeded {
				err = fmt.Errorf("claim refused")
			}
			return err
		}, 1
	case "extend":
		return func() error {
			k := b.key(rnd.Intn(keys))
			r, err := cli.Txn(ctx).If(clientv3.Compare(clientv3.Value(k), "=", b.value)).
				Then(clientv3.OpPut(k, b.value, lease)).Commit()
			if err == nil && !r.Succeeded {
				err = fmt.Errorf("extend refused")
			}
			return err
		}, 1
	case "batch128":
		n, _ := strconv.Atoi(op[5:])
		return func() error {
			ops, from := make([]clientv3.Op, n), rnd.Intn(keys)
			for i := range ops {
				ops[i] = clientv3.OpPut(b.key((from+i)%keys), b.value, lease)
			}
			_, err := cli.Txn(ctx).Then(ops...).Commit()
			return err
		}, n
	case "lock", "lockshared":
		session, err := concurrency.NewSession(cli)
		must(err)
		if op == "lockshared" {
			w = 0
		}
		mutex := concurrency.NewMutex(session, fmt.Sprint("/lock-", w))
		return func() error {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			return mutex.Unlock(ctx)
		}, 1
	case "lockcommand":
		return func() error {
			return exec.Command("etcdctl", "--endpoints="+strings.Join(cli.Endpoints(), ","), "lock", "job", "true").Run()
		}, 1
	case "keepalive":
		s, err := pb.NewLeaseClient(cli.ActiveConnection()).LeaseKeepAlive(ctx)
		must(err)
		id := int64(b.leases[w%len(b.leases)])
		return func() error {
			if err := s.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
				return err
			}
			r, err := s.Recv()
			if err == nil && r.TTL <= 0 {
				err = fmt.Errorf("lease gone")
			}
			return err
		}, 1
	}
	must(fmt.Errorf("unknown op %q", op))
	return nil, 0
}

func (b *bench) measure(op string, conc int, secs float64) result {
	lats := make([][]int64, conc)
	var errs, recording, stop int64
	var wg sync.WaitGroup
	per := 1
	for w := 0; w < conc; w++ {
		var do func() error
		do, per = b.worker(op, w)
		wg.Add(1)
		go func(w int) {
			defer wg.Done()
			for atomic.LoadInt64(&stop) == 0 {
				t := time.Now()
				err := do()
				d := time.Since(t).Nanoseconds()
				if atomic.LoadInt64(&recording) == 0 {
					continue
				}
				if err != nil {
					atomic.AddInt64(&errs, 1)
					continue
				}
				lats[w] = append(lats[w], d)
			}
		}(w)
	}
	time.Sleep(time.Second) // warm-up
	begun := time.Now()
	atomic.StoreInt64(&recording, 1)
	time.Sleep(time.Duration(secs * 1e9))
	atomic.StoreInt64(&recording, 0)
	elapsed := time.Since(begun).Seconds()
	atomic.StoreInt64(&stop, 1)
	wg.Wait()
	var all []int64
	for _, l := range lats {
		all = append(all, l...)
	}
	sort.Slice(all, func(i, j int) bool { return all[i] < all[j] })
	if len(all) == 0 {
		must(fmt.Errorf("no %s succeeded", op))
	}
	return result{float64(len(all)*per) / elapsed, float64(all[len(all)/2]) / 1e6, errs}
}

// handOver measures the time from the beginning of a release until the next client has the mutex.
func handOver(eps []string) result {
	ctx, leader, follower := context.Background(), leaderOf(eps), eps[0]
	if follower == leader {
		follower = eps[1]
	}
	mutexAt := func(ep string) *concurrency.Mutex {
		c, err := connect(clientv3.Config{Endpoints: []string{ep}})
		must(err)
		session, err := concurrency.NewSession(c)
		must(err)
		return concurrency.NewMutex(session, "/job")
	}
	first, next, taken := mutexAt(leader), mutexAt(follower), make(chan time.Time, 1)
	var times []float64
	for len(times) < 21 {
		must(first.Lock(ctx))
		go func() {
			must(next.Lock(ctx))
			taken <- time.Now()
		}()
		time.Sleep(170 * time.Millisecond)
		begun := time.Now()
		must(first.Unlock(ctx))
		times = append(times, (<-taken).Sub(begun).Seconds()*1000)
		must(next.Unlock(ctx))
	}
	sort.Float64s(times)
	return result{Latency: times[len(times)/2]}
}

// watchDelay measures the 99th percentile of the time from sending a write until a watcher has it.
func watchDelay(eps []string) result {
	var clients []*clientv3.Client
	for len(clients) < 17 {
		c, err := connect(clientv3.Config{Endpoints: eps})
		must(err)
		clients = append(clients, c)
	}
	ctx, begun, delays := context.Background(), time.Now(), make(chan float64, 5000)
	for i := 0; i < 10000; i++ {
		changes := clients[i/625].Watch(ctx, fmt.Sprintf("app-%d/", i%2000))
		go func() {
			sent, _ := time.ParseDuration(string((<-changes).Events[0].Kv.Value))
			delays <- (time.Since(begun) - sent).Seconds() * 1000
		}()
	}
	time.Sleep(time.Second)
	ticks := time.Tick(10 * time.Millisecond)
	// A watcher can get a write before its sender has the answer, which would fail once the servers have stopped.
	var writes sync.WaitGroup
	defer writes.Wait()
	for i := 0; i < 1000; i++ {
		<-ticks
		writes.Add(1)
		go func(key string) {
			defer writes.Done()
			_, err := clients[16].Put(ctx, key, time.Since(begun).String())
			must(err)
		}(fmt.Sprintf("app-%d/", 2*i))
	}
	var all []float64
	for len(all) < 5000 {
		all = append(all, <-delays)
	}
	sort.Float64s(all)
	return result{Latency: all[4949]}
}

func main() {
	dir := flag.String("dir", "etcdbench.data", "scratch directory, removed first")
	cells := flag.String("cells", "claim:256", "operation:calls-in-flight")
	secs := flag.Float64("secs", 10, "seconds per cell, after 1 s warm-up")
	conns := flag.Int("conns", 16, "client connections, at most one per worker")
	flag.Parse()
	eps := start(*dir)
	defer os.RemoveAll(*dir)
	defer stopAll()
	if measure := map[string]func([]string) result{"handover:1": handOver, "watch:1": watchDelay}[*cells]; measure != nil {
		must(json.NewEncoder(os.Stdout).Encode(measure(eps)))
		return
	}
	if leader := leaderOf(eps); !strings.HasPrefix(*cells, "lock") {
		eps = []string{leader}
	}
	ctx := context.Background()
	b := &bench{value: `{"v":1,"op":"extend","h":"app-00001/0","d":60000000000,"pad":"` + strings.Repeat("x", 56) + `"}`}
	for i := 0; i < *conns; i++ {
		c, err := connect(clientv3.Config{Endpoints: eps, DialTimeout: 5 * time.Second})
		must(err)
		b.clients = append(b.clients, c)
	}
	for i := 0; i < leaseCount; i++ {
		l, err := b.clients[0].Grant(ctx, 3600)
		must(err)
		b.leases = append(b.leases, l.ID)
	}
	for i := 0; i < keys; i += 100 {
		var ops []clientv3.Op
		for j := i; j < i+100; j++ {
			ops = append(ops, clientv3.OpPut(b.key(j), b.value))
		}
		_, err := b.clients[0].Txn(ctx).Then(ops...).Commit()
		must(err)
	}
	all := b.clients
	for _, cell := range strings.Split(*cells, ",") {
		f := strings.Split(cell, ":")
		conc, err := strconv.Atoi(f[1])
		must(err)
		if b.clients = all; conc < len(all) {
			b.clients = all[:conc]
		}
		out, _ := json.Marshal(b.measure(f[0], conc, *secs))
		fmt.Println(string(out))
	}
}
