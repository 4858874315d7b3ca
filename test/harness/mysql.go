package harness

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// These are versions of mysql-server in conda-forge. Debian has only MariaDB.
const (
	mysqlVersion = "9.6.0"
	// mysql8Version is of the oldest series that a sync reads.
	mysql8Version = "8.0.33"
	// mysql84Version is of the series with long-term support.
	mysql84Version = "8.4.2"
)

// MySQLServer is a MySQL server with GTIDs.
type MySQLServer struct {
	MySQLAccess
	*Server
}

var mysqlKind = ServerKind{
	Name:    "mysqld",
	Install: mysqlInstaller(mysqlVersion),
	Prepare: func(program string, s *Server) error {
		if err := os.WriteFile(filepath.Join(s.Dir, "init.sql"), []byte(createUser), 0o644); err != nil {
			return err
		}

		return os.CopyFS(filepath.Join(s.Dir, "data"), os.DirFS(filepath.Join(filepath.Dir(program), "..", "data")))
	},
	Command: func(program string, s *Server) Spec {
		return Spec{
			Path: program,
			Args: append(mysqlOptions(filepath.Join(program, "../.."), filepath.Join(s.Dir, "data")),
				"--port="+strconv.Itoa(s.Port), "--bind-address=127.0.0.1", "--skip-name-resolve", "--mysqlx=OFF", "--tmpdir="+s.Dir, "--socket=", "--pid-file="+filepath.Join(s.Dir, "pid"),
				"--init-file="+filepath.Join(s.Dir, "init.sql"), "--server-id=1", "--gtid-mode=ON", "--enforce-gtid-consistency=ON",
				"--innodb-buffer-pool-size=32M", "--performance-schema=OFF", "--max-connections=100"),
			Ready: (&MySQLAccess{Port: s.Port}).ping,
		}
	},
}

var mysql8Kind = ServerKind{Name: "mysqld", Install: mysqlInstaller(mysql8Version), Prepare: mysqlKind.Prepare, Command: mysqlKind.Command}

var mysql84Kind = ServerKind{Name: "mysqld", Install: mysqlInstaller(mysql84Version), Prepare: mysqlKind.Prepare, Command: mysqlKind.Command}

func mysqlInstaller(version string) func(testing.TB) string {
	return func(t testing.TB) string {
		dir := Cached(t, "mysql-"+version, func(dir string) error { return installMySQL(dir, version) })
		return filepath.Join(dir, "bin", "mysqld")
	}
}

// installMySQL puts the program into dir, and empty data into dir/data.
func installMySQL(dir, version string) error {
	if _, err := exec.LookPath("micromamba"); err != nil {
		return errors.New("micromamba is not on PATH; install it, because the MySQL server comes from conda-forge (https://mamba.readthedocs.io)")
	}

	for _, cmd := range []*exec.Cmd{
		exec.Command("micromamba", "create", "-q", "-y", "-p", dir, "--override-channels", "-c", "conda-forge", "mysql-server="+version),
		exec.Command(filepath.Join(dir, "bin", "mysqld"), append(mysqlOptions(dir, filepath.Join(dir, "data")), "--initialize-insecure")...),
	} {
		if err := runQuietly(cmd); err != nil {
			return err
		}
	}

	// Each server makes an identity of its own.
	return os.Remove(filepath.Join(dir, "data", "auto.cnf"))
}

func mysqlOptions(base, data string) []string {
	options := []string{"--no-defaults", "--basedir=" + base, "--datadir=" + data, "--innodb-redo-log-capacity=16M"}
	if os.Geteuid() == 0 {
		options = append(options, "--user=root")
	}

	return options
}

// MySQL returns the server that the tests of this binary share. Use StartMySQL to kill or freeze one.
func MySQL(t testing.TB) *MySQLServer {
	server := mysqlKind.Shared(t)
	return &MySQLServer{MySQLAccess: MySQLAccess{Port: server.Port}, Server: server}
}

// StartMySQL starts a server that ends with the test. It gets args on its command line.
func StartMySQL(t testing.TB, args ...string) *MySQLServer {
	server := mysqlKind.Start(t, args...)
	return &MySQLServer{MySQLAccess: MySQLAccess{Port: server.Port}, Server: server}
}

// StartMySQL8 is StartMySQL for version 8.0.
func StartMySQL8(t testing.TB, args ...string) *MySQLServer {
	server := mysql8Kind.Start(t, args...)
	return &MySQLServer{MySQLAccess: MySQLAccess{Port: server.Port}, Server: server}
}

// StartMySQL84 is StartMySQL for version 8.4.
func StartMySQL84(t testing.TB, args ...string) *MySQLServer {
	server := mysql84Kind.Start(t, args...)
	return &MySQLServer{MySQLAccess: MySQLAccess{Port: server.Port}, Server: server}
}
