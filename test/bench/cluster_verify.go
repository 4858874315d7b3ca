package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// verifyMemories are the values of --memory, in MiB. A process may use programMiB more, apart from its code.
var verifyMemories = []int{128, 24}

const programMiB = 64

// measureVerify lets a mirror copy a backlog in each round, and then proves the copy. A proof reads the records of all rounds.
func (w *work) measureVerify(ctx context.Context, topics int) error {
	b := &clusterBench{work: w, servers: &program{ctx: ctx}}
	defer b.servers.runCleanups()
	if err := b.fillSource(ctx, topics); err != nil {
		return err
	}

	mirror, err := b.startNode(ctx, 0, mirrorVariants[0])
	if err == nil {
		err = b.awaitStart(ctx, mirror, time.Now())
	}

	rates, peaks := make([][]float64, len(verifyMemories)), make([]float64, len(verifyMemories))
	for round := 0; round <= *runs && err == nil; round++ {
		var backlog int
		if backlog, err = b.company.Write(ctx, *rows); err == nil {
			b.records += backlog
			err = b.copyBacklog(ctx, mirror, backlog, round)
		}

		for i := 0; i < len(verifyMemories) && err == nil; i++ {
			var cost sample
			cost, err = b.verifyOnce(ctx, verifyMemories[i])
			if peaks[i] = max(peaks[i], cost.rssMiB); round > 0 {
				rates[i] = append(rates[i], float64(b.records)/cost.wall.Seconds())
			}
		}
	}

	if err != nil {
		return err
	}

	return reportVerify(mirror, rates, peaks)
}

func (b *clusterBench) verifyOnce(ctx context.Context, memoryMiB int) (sample, error) {
	args := []string{"verify", b.work.filePath("mirror.yaml"), "-o", "json", "--memory", strconv.Itoa(memoryMiB) + "MiB"}
	cmd := exec.CommandContext(ctx, filepath.Join(b.work.fenced, "mqbctl"), args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, os.Stderr
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return sample{}, err
	}

	memory := &memoryWatch{pid: cmd.Process.Pid}
	stop := repeatEvery(10*time.Millisecond, memory.look)
	err := cmd.Wait()
	cost := sample{wall: time.Since(began), rssMiB: memory.peak()}
	if stop(); err != nil {
		return cost, fmt.Errorf("verify: %w\n%s", err, &out)
	}

	// Compacted topics count only their keys.
	var report struct{ Partitions, Records int }
	if err := json.Unmarshal(out.Bytes(), &report); err != nil || report.Partitions != b.company.Partitions() || report.Records < b.records/2 {
		return cost, errors.Join(err, fmt.Errorf("verify has compared %+v of %d records", report, b.records))
	}

	return cost, nil
}

func reportVerify(mirror *clusterMirror, rates [][]float64, peaks []float64) (failed error) {
	fmt.Printf("\n| program | records/s | times as fast as the mirror | RssAnon MiB |\n|---|---|---|---|\n| mirror | %s | | |\n", spreadOf(mirror.rates))
	for i, memory := range verifyMemories {
		var factors []float64
		for round, rate := range rates[i] {
			factors = append(factors, rate/mirror.rates[round])
		}

		speed := spreadOf(factors)
		fmt.Printf("| verify --memory %dMiB | %s | %.2f [%.2f..%.2f] | %.0f |\n", memory, spreadOf(rates[i]), speed.median, speed.min, speed.max, peaks[i])
		if speed.median < 1 || peaks[i] > float64(memory+programMiB) {
			failed = errors.Join(failed, fmt.Errorf("verify with %d MiB is %.2f times as fast as the mirror, and uses %.0f MiB", memory, speed.median, peaks[i]))
		}
	}

	return failed
}
