//go:build servers

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// linesPerFile is about how many lines a logger writes between two rotations.
const linesPerFile = 100

const logbackConfig = `<configuration>
  <appender name="file" class="ch.qos.logback.core.rolling.RollingFileAppender">
    <file>logs/app.log</file>
    <rollingPolicy class="ch.qos.logback.core.rolling.SizeAndTimeBasedRollingPolicy">
      <fileNamePattern>logs/app.%d{yyyy-MM-dd}.%i.log</fileNamePattern>
      <maxFileSize>1KB</maxFileSize>
    </rollingPolicy>
    <encoder><pattern>%msg%n</pattern></encoder>
  </appender>
  <root level="info"><appender-ref ref="file"/></root>
</configuration>`

// logbackProgram logs each line of its input, and then prints it.
const logbackProgram = `log = org.slf4j.LoggerFactory.getLogger("app");
lines = new BufferedReader(new InputStreamReader(System.in));
while ((line = lines.readLine()) != null) { log.info(line); System.out.println(line); }`

func TestEachLineOfLogbackArrivesOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-cp", harness.JavaClasspath(t, "logback", "1.5.18"),
		"-Dlogback.configurationFile="+fleettest.Write(t, dir, "logback.xml", logbackConfig), "bsh.Interpreter", fleettest.Write(t, dir, "app.bsh", logbackProgram))
	program.Dir, program.Stderr = dir, t.Output()
	in, err := program.StdinPipe()
	fleettest.Must(t, err)
	out, err := program.StdoutPipe()
	fleettest.Must(t, err)
	fleettest.Must(t, program.Start())
	t.Cleanup(func() { _ = program.Wait() })

	followLogger(t, dir, func(n int) {
		_, err := fmt.Fprintf(in, "line-%d\n", n)
		fleettest.Must(t, err)
		var answer string
		if _, err := fmt.Fscanln(out, &answer); err != nil {
			t.Fatalf("the program answers %q: %v", answer, err)
		}
	})
}

func TestEachLineOfLumberjackArrivesOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	logger := &lumberjack.Logger{Filename: filepath.Join(dir, "logs", "app.log")}
	t.Cleanup(func() { _ = logger.Close() })

	var rotatedAt int64
	followLogger(t, dir, func(n int) {
		// Two files of the same millisecond would get the same name.
		if n%linesPerFile == linesPerFile-1 && time.Now().UnixMilli() > rotatedAt {
			fleettest.Must(t, logger.Rotate())
			rotatedAt = time.Now().UnixMilli()
		}

		_, err := fmt.Fprintf(logger, "line-%d\n", n)
		fleettest.Must(t, err)
	})
}

// followLogger follows dir/logs/*.log while a logger rotates app.log, also while the node is down.
func followLogger(t *testing.T, dir string, writeLine func(n int)) {
	t.Helper()
	fleettest.Write(t, dir, "spec.yaml", `routes:
  logs:
    input: {file: {path: "logs/*.log", format: raw}}
    output: {file: {path: "out/${partition}", format: raw}}
    required_delivery: exactly-once
`)
	fleettest.Must(t, os.Mkdir(filepath.Join(dir, "out"), 0o755))
	ctl := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")
	newNode := func(args ...string) *exec.Cmd {
		node := exec.Command(ctl, append([]string{"run", "spec.yaml", "--data-dir", "state"}, args...)...)
		node.Dir, node.Stdout, node.Stderr = dir, t.Output(), t.Output()
		return node
	}

	var want strings.Builder
	var lines int
	write := func(count int) {
		for range count {
			writeLine(lines)
			fmt.Fprintf(&want, "line-%d\n", lines)
			lines++
		}
	}

	// Only the partition of app.log writes, so the output is in order.
	check := func() error {
		var got []byte
		files, err := filepath.Glob(filepath.Join(dir, "out", "[^.]*"))
		for _, file := range files {
			text, _ := os.ReadFile(file)
			got = append(got, text...)
		}

		if string(got) != want.String() {
			return fmt.Errorf("%d of %d bytes have arrived in %q: %s", len(got), want.Len(), files, firstDifference(got, []byte(want.String())))
		}

		return err
	}

	write(10)
	for range 2 {
		node := newNode("--follow")
		fleettest.Must(t, node.Start())
		kill := sync.OnceFunc(func() {
			_ = node.Process.Kill()
			_ = node.Wait()
		})
		t.Cleanup(kill)

		fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, check))
		write(3 * linesPerFile)
		fleettest.Must(t, fleet.Eventually(t.Context(), time.Minute, check))
		kill()
		write(4 * linesPerFile)
	}

	// This run ends when each rotated file has had its turn.
	fleettest.Must(t, newNode().Run())
	fleettest.Must(t, check())
	if files, _ := filepath.Glob(filepath.Join(dir, "logs", "*.log")); len(files) < 4 {
		t.Errorf("the logger has made only %q", files)
	}
}
