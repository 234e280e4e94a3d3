//go:build full

package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Three processes trigger a job by ticker, and get 200 messages until they return nil for each. Each fault interrupts
// a run of the job and one of a message. Every run finishes nevertheless, no call returns nil before that, and no two
// runs of one name overlap. A pause of the machine could outlast the grace period, so the test runs alone.
func TestAtLeastOnce_Faults(t *testing.T) {
	withCrew(t, true, func(t *testing.T, f *crew) {
		for _, fault := range []crewFault{rollingShutdown, failingFunctions, emptyRestart, killedProcess} {
			for task, r := range f.suffer(fault, 50) {
				if r.finished == 0 {
					t.Errorf("%s: %v has %+v, want a further run that finishes", fault.name, task, r)
				}
			}
		}
		records := f.stop()
		require.Equal(t, "messages and periods", len(records), 200+4)
		for task, r := range records {
			if r.finished == 0 || r.earlyNils > 0 {
				t.Errorf("%v has %+v, want a finished run, and no nil before it", task, r)
			}
		}
	})
}

// Without a fault, each period and each message runs exactly once, although all are triggered several times.
func TestAtLeastOnce_NoFault(t *testing.T) {
	t.Parallel()
	withCrew(t, true, func(t *testing.T, f *crew) {
		for range 4 {
			f.publish(50, planSucceed)
			f.awaitAcknowledged()
		}
		records := f.stop()
		require.Equal(t, "messages and periods", len(records), 200+4)
		for task, r := range records {
			if r.started != 1 || r.finished != 1 || r.earlyNils > 0 || r.nils < deliveries {
				t.Errorf("%v has %+v, want one run, and nil for several triggers after it", task, r)
			}
		}
	})
}

// Without AtLeastOnce, a run that the same faults interrupt is not repeated, and its further triggers return nil.
// A timeout could lose a run before it starts, so the test runs alone.
func TestAtLeastOnce_Unset(t *testing.T) {
	withCrew(t, false, func(t *testing.T, f *crew) {
		for _, fault := range []crewFault{rollingShutdown, failingFunctions, killedProcess} {
			for task, r := range f.suffer(fault, 1) {
				if r.started != 1 || r.finished != 0 || r.earlyNils == 0 {
					t.Errorf("%s: %v has %+v, want one unfinished run, and nil for a trigger", fault.name, task, r)
				}
			}
		}
		f.stop()
	})
}

// A crewFault happens when its victims have started their first run, which follows plan.
type crewFault struct {
	name   string
	plan   Plan
	happen func(f *crew, victims []Task)
}

var (
	failingFunctions = crewFault{"failing functions", planFail, func(*crew, []Task) {}}
	emptyRestart     = crewFault{"empty restart", planBlock, func(f *crew, _ []Task) { f.server.Restart(f.t) }}
	rollingShutdown  = crewFault{"rolling shutdown", planBlock, func(f *crew, _ []Task) {
		for _, id := range slices.Sorted(maps.Keys(f.workers)) {
			f.terminate(id)
			f.start()
		}
	}}
	killedProcess = crewFault{"killed process", planBlock, func(f *crew, victims []Task) {
		records := f.broker.snapshot()
		for _, task := range victims {
			if id := records[task].firstWorker; f.workers[id] != nil {
				f.kill(id)
				f.start()
			}
		}
	}}
)

// A crew is three worker processes on one server. Only the test's goroutine uses it.
type crew struct {
	t       *testing.T
	server  *servers.Server
	broker  *broker
	spec    workerSpec // of the latest worker
	workers map[int]*exec.Cmd
	period  Task // the current one
	sent    int  // messages
}

// withCrew runs a subtest with workers that use a URI, and one with workers that use a client.
func withCrew(t *testing.T, atLeastOnce bool, test func(*testing.T, *crew)) {
	for _, byClient := range []bool{false, true} {
		t.Run(fmt.Sprint("client=", byClient), func(t *testing.T) {
			t.Parallel()
			f := &crew{t: t, server: servers.Start(t, servers.Default, servers.Options{}), broker: startBroker(t)}
			f.spec = workerSpec{Broker: f.broker.addr, Server: f.server.Addr, ByClient: byClient, AtLeastOnce: atLeastOnce}
			f.workers = map[int]*exec.Cmd{}
			f.period = Task{Name: "report", Scheduled: time.Now().Unix()}
			for range 3 {
				f.start()
			}
			test(t, f)
		})
	}
}

// start starts a worker, and returns when it handles SIGTERM. It is killed with the test.
func (f *crew) start() {
	f.t.Helper()
	f.spec.ID++
	spec, err := json.Marshal(f.spec)
	require.NoError(f.t, err)
	program, err := os.Executable()
	require.NoError(f.t, err)
	cmd := exec.Command(program)
	// By default, the race detector delays each exit by a second.
	cmd.Env = append(os.Environ(), workerEnv+"="+string(spec), "GORACE=atexit_sleep_ms=0 halt_on_error=1")
	cmd.Stderr = os.Stderr
	require.NoError(f.t, cmd.Start())
	f.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_, _ = cmd.Process.Wait()
	})
	f.workers[f.spec.ID] = cmd
	require.Eventually(f.t, func() error { return f.broker.checkJoined(f.spec.ID) })
}

// terminate shuts a worker down, which cancels its runs.
func (f *crew) terminate(id int) {
	f.t.Helper()
	require.NoError(f.t, f.workers[id].Process.Signal(syscall.SIGTERM))
	require.NoError(f.t, callWithDeadline(f.t, f.workers[id].Wait))
	f.broker.remove(id)
	delete(f.workers, id)
}

func (f *crew) kill(id int) {
	f.t.Helper()
	require.NoError(f.t, f.workers[id].Process.Kill())
	require.ErrorContains(f.t, callWithDeadline(f.t, f.workers[id].Wait), "killed")
	f.broker.remove(id)
	delete(f.workers, id)
}

// stop shuts all workers down, and returns the final records.
func (f *crew) stop() map[Task]record {
	f.t.Helper()
	for id := range f.workers {
		f.terminate(id)
	}
	records := f.broker.snapshot()
	for task, r := range records {
		if r.overlaps > 0 {
			f.t.Errorf("%v has %+v, want no run during another of its name", task, r)
		}
	}
	return records
}

// publish begins the next period, and sends n messages. It returns the victims, whose first run follows plan: the
// period and the first message.
func (f *crew) publish(n int, plan Plan) (victims []Task) {
	f.period.Scheduled += int64(time.Hour / time.Second)
	tasks := []Task{f.period}
	for range n {
		f.sent++
		tasks = append(tasks, Task{Name: fmt.Sprint("message:", f.sent), Message: fmt.Sprint(f.sent)})
	}
	victims = tasks[:2]
	for _, task := range tasks {
		if slices.Contains(victims, task) {
			f.broker.add(task, plan)
		} else {
			f.broker.add(task, planSucceed)
		}
	}
	return victims
}

// awaitAcknowledged returns when each delivery has got nil, and each worker has for the current period.
func (f *crew) awaitAcknowledged() {
	f.t.Helper()
	require.Eventually(f.t, f.broker.checkAcknowledged)
}

// suffer handles a period and n messages through a fault, and returns the records of its victims.
func (f *crew) suffer(fault crewFault, n int) map[Task]record {
	f.t.Helper()
	victims := f.publish(n, fault.plan)
	for _, task := range victims {
		require.Eventually(f.t, func() error {
			if f.broker.snapshot()[task].started == 0 {
				return fmt.Errorf("before the %s: %v has not started", fault.name, task)
			}
			return nil
		})
		if r := f.broker.snapshot()[task]; fault.plan == planBlock && r.unfinished > 0 {
			f.t.Fatalf("before the %s: %v has %+v, want a run in progress", fault.name, task, r)
		}
	}
	fault.happen(f, victims)
	f.awaitAcknowledged()
	records := f.broker.snapshot()
	maps.DeleteFunc(records, func(task Task, _ record) bool { return !slices.Contains(victims, task) })
	for task, r := range records {
		if r.unfinished == 0 {
			f.t.Fatalf("after the %s: %v has %+v, want an interrupted run", fault.name, task, r)
		}
	}
	return records
}

// deliveries is how often the broker sends each message, apart from the redeliveries after an error.
const deliveries = 2

// A record is the history of a task.
type record struct {
	firstPlan   Plan
	firstWorker int

	started, finished, unfinished int // runs
	overlaps                      int // runs that started during another of the same name
	nils, earlyNils               int // triggers that returned nil: all, and those before a run had finished
}

// A member is what the broker knows about a worker.
type member struct {
	removed  bool
	running  []Task
	received []Task // the messages for which it has not returned yet
	done     Task   // the latest period for which it has got nil
}

// A broker is the workers' message queue and clock, and records their runs. They call its exported methods by RPC, and
// wait for the reply, so the records have the true order of events.
type broker struct {
	addr  string
	queue chan Task

	mu      sync.Mutex // guards the following
	period  Task
	records map[Task]*record
	members map[int]*member
}

func startBroker(t *testing.T) *broker {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	b := &broker{
		addr:    listener.Addr().String(),
		queue:   make(chan Task, 200*deliveries), // never full
		records: map[Task]*record{},
		members: map[int]*member{},
	}
	server := rpc.NewServer()
	require.NoError(t, server.RegisterName("broker", b))
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() { server.ServeConn(conn) }) // until the worker exits
		}
	})
	t.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	return b
}

// add makes a task the current period, or queues it if it is a message.
func (b *broker) add(task Task, firstPlan Plan) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.records[task] = &record{firstPlan: firstPlan}
	if task.Message == "" {
		b.period = task
		return
	}
	for range deliveries {
		b.queue <- task
	}
}

// remove ends the runs of a worker that has exited, and redelivers its messages. Its late calls are ignored.
func (b *broker) remove(id int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, task := range b.members[id].running {
		b.records[task].unfinished++
	}
	for _, task := range b.members[id].received {
		b.queue <- task
	}
	b.members[id] = &member{removed: true}
}

func (b *broker) snapshot() map[Task]record {
	b.mu.Lock()
	defer b.mu.Unlock()
	records := map[Task]record{}
	for task, r := range b.records {
		records[task] = *r
	}
	return records
}

func (b *broker) checkJoined(id int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.members[id] == nil {
		return fmt.Errorf("worker %d has not called", id)
	}
	return nil
}

func (b *broker) checkAcknowledged() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for task, r := range b.records {
		if r.nils < deliveries {
			return fmt.Errorf("%v has %+v, want nil for each delivery", task, *r)
		}
	}
	for id, m := range b.members {
		if !m.removed && m.done != b.period {
			return fmt.Errorf("worker %d has not got nil for %v, which has %+v", id, b.period, *b.records[b.period])
		}
	}
	return nil
}

// update calls f with the mutex held, and returns true, unless the worker has been removed.
func (b *broker) update(id int, f func(*member)) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.members[id] == nil {
		b.members[id] = &member{}
	}
	if b.members[id].removed {
		return false
	}
	f(b.members[id])
	return true
}

// Period returns the current period, if there is one.
func (b *broker) Period(from Report, task *Task) error {
	b.update(from.Worker, func(*member) { *task = b.period })
	return nil
}

// Receive returns a message, or none if the queue stays empty for a moment.
func (b *broker) Receive(from Report, task *Task) error {
	select {
	case *task = <-b.queue:
		if !b.update(from.Worker, func(m *member) { m.received = append(m.received, *task) }) {
			b.queue <- *task
		}
	case <-time.After(50 * time.Millisecond):
	}
	return nil
}

// Start records the start of a run, and returns its plan.
func (b *broker) Start(from Report, plan *Plan) error {
	b.update(from.Worker, func(m *member) {
		r := b.records[from.Task]
		for _, other := range b.members {
			if slices.ContainsFunc(other.running, func(task Task) bool { return task.Name == from.Task.Name }) {
				r.overlaps++
			}
		}
		m.running = append(m.running, from.Task)
		r.started++
		if r.started == 1 {
			r.firstWorker = from.Worker
			*plan = r.firstPlan
		}
	})
	return nil
}

// End records the end of a run.
func (b *broker) End(from Report, _ *bool) error {
	b.update(from.Worker, func(m *member) {
		m.running = withoutOne(m.running, from.Task)
		if from.Failed {
			b.records[from.Task].unfinished++
		} else {
			b.records[from.Task].finished++
		}
	})
	return nil
}

// Returned records the result of a trigger, and redelivers a message after an error.
func (b *broker) Returned(from Report, _ *bool) error {
	b.update(from.Worker, func(m *member) {
		isMessage := from.Task.Message != ""
		if isMessage {
			m.received = withoutOne(m.received, from.Task)
		}
		if from.Failed {
			if isMessage {
				b.queue <- from.Task
			}
			return
		}
		r := b.records[from.Task]
		r.nils++
		if r.finished == 0 {
			r.earlyNils++
		}
		if !isMessage {
			m.done = from.Task
		}
	})
	return nil
}

func withoutOne(tasks []Task, task Task) []Task {
	i := slices.Index(tasks, task)
	return slices.Delete(tasks, i, i+1)
}
