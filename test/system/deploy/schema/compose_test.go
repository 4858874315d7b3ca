package schema

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

const deploy = "../../../../deploy"

// load reads compose files as docker compose does, and checks them against the schema.
func load(t *testing.T, files ...string) (*types.Project, error) {
	t.Helper()
	o, err := cli.NewProjectOptions(files, cli.WithName("test"), cli.WithProfiles([]string{"*"}))
	if err != nil {
		t.Fatal(err)
	}
	return o.LoadProject(t.Context())
}

func TestComposeFilesFollowTheSchema(t *testing.T) {
	t.Parallel()
	for _, files := range [][]string{
		{deploy + "/compose.yml"},
		{deploy + "/compose.dev.yml"},
		{deploy + "/compose.yml", "../testdata/override.yml"},
		{deploy + "/compose.yml", deploy + "/compose.tls.yml"},
	} {
		p, err := load(t, files...)
		if err != nil {
			t.Errorf("%s: %v", files, err)
			continue
		}
		mqbd := p.Services["mqbd"]
		if !mqbd.ReadOnly {
			t.Errorf("%s: the root of mqbd is writable", files)
		}
		if mqbd.Environment["MQBD_TLS_CERT"] == nil && len(mqbd.Ports) > 0 {
			t.Errorf("%s: mqbd is published without TLS: %v", files, mqbd.Ports)
		}
		if mqbd.ContainerName != "" {
			t.Errorf("%s: a fixed name cannot be scaled", files)
		}
		for name, s := range p.Services {
			// These do their job and exit.
			if name == "console" || mqbd.DependsOn[name].Condition == types.ServiceConditionCompletedSuccessfully {
				continue
			}
			// The image of mqbd has a health check.
			if name != "mqbd" && s.HealthCheck == nil {
				t.Errorf("%s: %s has no health check", files, name)
			}
			if s.Restart == "" {
				t.Errorf("%s: %s is not restarted", files, name)
			}
		}
	}
}

func TestComposeClusterIsWhole(t *testing.T) {
	t.Parallel()
	p, err := load(t, deploy+"/compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	if s := p.Services["mqbd"].Scale; s == nil || *s != 3 {
		t.Errorf("mqbd starts %v times", s)
	}
	for _, name := range []string{"etcd1", "etcd2", "etcd3", "kafka", "postgres", "s3"} {
		s, ok := p.Services[name]
		if !ok || len(s.Volumes) == 0 {
			t.Errorf("%s is not there or keeps nothing", name)
		}
	}
	over, err := load(t, deploy+"/compose.yml", "../testdata/internal.yml")
	if err != nil {
		t.Fatal(err)
	}
	if !over.Networks["default"].Internal {
		t.Error("the test's network reaches out")
	}
}

// Compose names containers and volumes after the project, so another name would lose a user's data.
func TestTheRootHasTheSameProject(t *testing.T) {
	t.Parallel()
	var projects []*types.Project
	for _, files := range [][]string{{deploy + "/../compose.yaml"}, {deploy + "/compose.yml"}} {
		options, err := cli.NewProjectOptions(files, cli.WithProfiles([]string{"*"}))
		if err != nil {
			t.Fatal(err)
		}

		project, err := options.LoadProject(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		projects = append(projects, project)
	}

	root, inner := projects[0], projects[1]
	if root.Name != "deploy" || inner.Name != "deploy" || !reflect.DeepEqual(root.Services, inner.Services) || !reflect.DeepEqual(root.Volumes, inner.Volumes) {
		t.Errorf("the projects %s and %s differ", root.Name, inner.Name)
	}
}

// Hazard: a port is published to other machines, or without authentication.
func TestPublishedPortsAreGuarded(t *testing.T) {
	t.Parallel()
	p, err := load(t, deploy+"/compose.yml", deploy+"/compose.tls.yml")
	if err != nil {
		t.Fatal(err)
	}
	mqbd := p.Services["mqbd"]
	if len(mqbd.Ports) != 1 || mqbd.Ports[0].HostIP != "127.0.0.1" || mqbd.Ports[0].Target != 7070 {
		t.Errorf("published as %+v", mqbd.Ports)
	}
	mounted := map[string]bool{}
	for _, v := range mqbd.Volumes {
		if v.ReadOnly {
			mounted[v.Target] = true
		}
	}
	for _, name := range []string{"MQBD_TLS_CERT", "MQBD_TLS_KEY", "MQBD_TLS_CA", "MQBD_TOKEN_FILE", "MQBCTL_CA", "MQBCTL_TOKEN_FILE"} {
		if v := mqbd.Environment[name]; v == nil || !mounted[filepath.Dir(*v)] {
			t.Errorf("%s is not in a directory that is mounted", name)
		}
	}
	if console := p.Services["console"]; console.Volumes[0].Type != types.VolumeTypeBind || console.Environment["MQBCTL_TOKEN_FILE"] == nil {
		t.Errorf("the console lacks the files of the nodes: %+v", console.Volumes)
	}
	if v := mqbd.Environment["MQBD_COORDINATOR"]; v == nil {
		t.Error("the settings of compose.yml are gone")
	}
	for name, s := range p.Services {
		for _, port := range s.Ports {
			if name != "mqbd" && (len(s.Profiles) == 0 || port.HostIP != "127.0.0.1") {
				t.Errorf("%s is published as %+v", name, port)
			}
		}
	}
}

// Docker would mount a new, empty directory in place of a missing file.
func TestMountedFilesExist(t *testing.T) {
	t.Parallel()
	p, err := load(t, deploy+"/compose.yml")
	if err != nil {
		t.Fatal(err)
	}

	for name, service := range p.Services {
		for _, volume := range service.Volumes {
			if _, err := os.Stat(volume.Source); volume.Type == types.VolumeTypeBind && err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// This proves that load checks the schema.
func TestSchemaRefusesAnUnknownKey(t *testing.T) {
	t.Parallel()
	if _, err := load(t, deploy+"/compose.yml", filepath.Join("testdata", "unknown.yml")); err == nil || !strings.Contains(err.Error(), "helthcheck") {
		t.Errorf("not refused: %v", err)
	}
}
