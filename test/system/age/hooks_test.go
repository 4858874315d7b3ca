//go:build servers && soak

package age

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

var hookClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// sendHooks sends requests to each node. It repeats those that arrive before the node listens.
func (y *year) sendHooks() {
	for _, node := range append([]string{elder}, y.young...) {
		for range hooksPerNode {
			y.sent["hooks"]++
			y.await(node+" accepts a request", func() error { return y.sendHook(node, y.sent["hooks"]) })
		}
	}
}

func (y *year) sendHook(node string, id int) error {
	address, err := y.hookAddress(node)
	if err != nil {
		return err
	}

	response, err := hookClient.Post("http://"+address, "application/json", strings.NewReader(fmt.Sprintf(`{"id":%d}`, id)))
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusAccepted {
		return errors.New(response.Status)
	}

	return nil
}

// hookAddress finds the port that a node has got for its listener. The nodes share a machine, so the route names none.
func (y *year) hookAddress(node string) (string, error) {
	process := fmt.Sprintf("/proc/%d/", y.nodes.Pid(node))
	paths, _ := filepath.Glob(process + "fd/*")
	isOpen := map[string]bool{}
	for _, path := range paths {
		target, _ := os.Readlink(path)
		isOpen[target] = true
	}

	sockets, err := os.ReadFile(process + "net/tcp")
	for line := range strings.Lines(string(sockets)) {
		const listening = "0A"
		if fields := strings.Fields(line); fields[3] == listening && isOpen["socket:["+fields[9]+"]"] {
			_, hexPort, _ := strings.Cut(fields[1], ":")
			port, _ := strconv.ParseUint(hexPort, 16, 16)
			if address := fmt.Sprintf("127.0.0.1:%d", port); address != y.nodes.Addr(node) {
				return address, nil
			}
		}
	}

	return "", errors.Join(errors.New("it doesn't listen"), err)
}
