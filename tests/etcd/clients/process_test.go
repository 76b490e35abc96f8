// Package clients tests kuberaft from outside, with etcd's own clients. See `run --help`.
package clients

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// After this time something is stuck, not slow.
const stuck = 2 * time.Minute

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must is for calls that fail only if the test or the machine is broken.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func within(t *testing.T, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	return ctx
}

// waitFor repeats the attempt until it succeeds.
func waitFor(t *testing.T, what string, attempt func(context.Context) error) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := attempt(within(t, 10*time.Second))
		if err == nil {
			return
		}
		if time.Since(began) > stuck {
			t.Fatalf("waited in vain for %s: %v", what, err)
		}
	}
}

func unless(holds bool, format string, arguments ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, arguments...)
}

// workers repeat steps in the background, until stop or the end of the test.
type workers struct {
	ctx    context.Context
	cancel func()
	group  sync.WaitGroup
}

func newWorkers(t *testing.T) *workers {
	w := &workers{}
	w.ctx, w.cancel = context.WithCancel(t.Context())
	t.Cleanup(w.stop)
	return w
}

// repeat begins the step at most once in each interval.
func (w *workers) repeat(interval time.Duration, step func(context.Context)) {
	w.group.Go(func() {
		for ticks := time.Tick(interval); w.ctx.Err() == nil; <-ticks {
			step(w.ctx)
		}
	})
}

func (w *workers) stop() {
	w.cancel()
	w.group.Wait()
}

// Ports lie below the ephemeral range, so that no connection takes the port of a node that is down.
var lastPort = 10000 + rand.IntN(20000)

func freeAddress() string {
	for {
		lastPort++
		if listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", lastPort)); err == nil {
			listener.Close()
			return listener.Addr().String()
		}
	}
}

// process is a program in the background. It ends with the test at the latest.
type process struct {
	words   []string
	user    *syscall.Credential
	logPath string
	command *exec.Cmd
	ended   chan struct{}
}

func spawn(t *testing.T, words ...string) *process {
	return spawnAs(t, nil, words...)
}

func spawnAs(t *testing.T, user *syscall.Credential, words ...string) *process {
	p := &process{words: words, user: user, logPath: filepath.Join(t.TempDir(), "log")}
	p.start(t)
	t.Cleanup(func() {
		p.end(syscall.SIGKILL)
		if output := p.output(); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", words[0], output[max(0, len(output)-1500):])
		}
	})
	return p
}

func (p *process) start(t *testing.T) {
	log := must(os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	command, ended := exec.Command(p.words[0], p.words[1:]...), make(chan struct{})
	command.Stdout, command.Stderr, command.Dir = log, log, os.TempDir()
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Credential: p.user}
	check(t, command.Start())
	p.command, p.ended = command, ended
	go func() {
		command.Wait()
		close(ended)
	}()
}

func (p *process) end(signal syscall.Signal) {
	p.command.Process.Signal(signal)
	defer time.AfterFunc(stuck, func() { p.command.Process.Kill() }).Stop()
	<-p.ended
}

func (p *process) output() string {
	return string(must(os.ReadFile(p.logPath)))
}

func (p *process) waitForOutput(t *testing.T, text string) {
	t.Helper()
	waitFor(t, text, func(context.Context) error { return unless(strings.Contains(p.output(), text), "not printed") })
}

func (p *process) proc(file string) string {
	return fmt.Sprintf("/proc/%d/%s", p.command.Process.Pid, file)
}

// memoryMiB reads VmRSS, the resident memory, or VmHWM, its peak.
func (p *process) memoryMiB(t *testing.T, field string) int {
	status, err := os.ReadFile(p.proc("status"))
	check(t, err)
	return must(strconv.Atoi(string(regexp.MustCompile(field + `:\s*(\d+)`).FindSubmatch(status)[1]))) >> 10
}

// boundMemory returns a function that checks how far the peak of resident memory has risen since now.
func (p *process) boundMemory(t *testing.T, riseMiBMax int) func() {
	check(t, os.WriteFile(p.proc("clear_refs"), []byte("5"), 0)) // resets the peak, see proc(5)
	before := p.memoryMiB(t, "VmRSS")
	return func() {
		rise := p.memoryMiB(t, "VmHWM") - before
		t.Logf("memory: %d MiB before, at most %d MiB more", before, rise)
		if rise > riseMiBMax {
			t.Errorf("memory rose by more than %d MiB", riseMiBMax)
		}
	}
}

func (p *process) cpuTime() time.Duration {
	fields := strings.Fields(string(must(os.ReadFile(p.proc("stat")))))
	return time.Duration(must(strconv.Atoi(fields[13]))+must(strconv.Atoi(fields[14]))) * 10 * time.Millisecond
}

// builtBy returns the path that a command prints. The command runs once, when a test first needs the program.
func builtBy(words ...string) func() string {
	return sync.OnceValue(func() string {
		command := exec.Command(words[0], words[1:]...)
		command.Stderr = os.Stderr
		return strings.TrimSpace(string(must(command.Output())))
	})
}

var (
	etcdPath      = builtBy("../../../scripts/etcd")
	etcdctlPath   = builtBy("go", "tool", "-n", "etcdctl")
	etcdutlPath   = builtBy("go", "tool", "-n", "etcdutl")
	benchmarkPath = builtBy("go", "tool", "-n", "benchmark")
)

// execute runs a program to its end. It returns all that the program printed, and its exit code.
func execute(t *testing.T, input string, words ...string) (string, int) {
	command := exec.CommandContext(within(t, stuck), words[0], words[1:]...)
	command.Stdin = strings.NewReader(input)
	output, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() < 0 {
		t.Fatalf("%v: %v\n%.1000s", words, err, output)
	}
	return string(output), command.ProcessState.ExitCode()
}

func succeed(t *testing.T, words ...string) string {
	t.Helper()
	output, code := execute(t, "", words...)
	check(t, unless(code == 0, "%v: exit code %d\n%s", words, code, output))
	return output
}
