package edit

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/script"
	"github.com/mqbridge/mqb/route"
)

type scriptConfig struct {
	Code     string            `yaml:"code" template:"literal" doc:"The script. Variables such as ${NAME} are not replaced in it: use params."`
	File     string            `yaml:"file" names:"nothing" doc:"A file with the script, in place of code. The path begins at the folder of the route file. Its text is stored with the route, so nodes don't need the file."`
	Name     string            `yaml:"name" doc:"What errors and dead letters call the script. The default is the path in file."`
	Params   map[string]string `yaml:"params" doc:"Texts that the script reads from the dict params. They may have variables and references to secrets. A value is hidden if its name has a word such as key, secret, token or password."`
	MaxSteps int64             `yaml:"max_steps" default:"10000000" min:"1" doc:"A record is bad if the script takes more steps for it. A step is a call, an operator or a turn of a loop."`
	MaxBytes route.Bytes       `yaml:"max_bytes" default:"16MiB" min:"1KiB" max:"1GiB" doc:"A record is bad if the script needs more memory for it."`

	program *script.Program
	runners *runners
}

func (*scriptConfig) Summary() string {
	return "Runs a script in Starlark, a dialect of Python, that changes, drops or splits each message. The route keeps its guarantee. " +
		"See [scripts](../../guides/scripts.md)."
}

// CodeName implements codestep.Config. The decoder has replaced the file by its text and its name.
func (c *scriptConfig) CodeName() string {
	return cmp.Or(c.Name, fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(c.Code))))
}

func (c *scriptConfig) FromScalar(text string) error {
	c.Code = text
	return nil
}

var scriptPath = regexp.MustCompile(`^\S+\.(star|py)$`)

func (c *scriptConfig) Validate() (err error) {
	switch {
	case c.Name != "" && strings.TrimSpace(c.Code) == "":
		return fmt.Errorf("%s is empty", c.Name)
	case c.Code == "":
		return &route.ConfigError{Msg: "needs either code or file", Hint: "script: {file: orders.star}"}
	case scriptPath.MatchString(c.Code):
		return &route.ConfigError{Msg: "takes the text of a script", Hint: "write script: {file: " + c.Code + "}"}
	}

	if c.program, err = script.Compile(c.Code, script.Limits{Steps: c.MaxSteps, Bytes: int64(c.MaxBytes)}, c.Params); err != nil {
		return c.named(err)
	}

	c.runners = newRunners(c.program)

	return nil
}

// named puts the name of the script before an error of it.
func (c *scriptConfig) named(err error) error {
	if c.Name == "" {
		return err
	}

	return fmt.Errorf("%s: %w", c.Name, err)
}

func (*scriptConfig) capabilities() route.MiddlewareCapabilities {
	return route.MiddlewareCapabilities{Shape: route.ShapeSplit, DerivesIDs: true, Drops: true, Edits: true, ReadsFields: true, ReplaySame: true}
}

// TraceKey implements route.KeyTracer. What a script may set, it may make of all that it can read.
func (c *scriptConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	from := []route.KeyPart{part, route.WholePayload()} // the payload decides the numbers of its parts
	if !c.maySet(part) {
		return from, true
	}

	if c.program.Reads("key") {
		from = append(from, route.MessageKey())
	}

	if c.program.Reads("time") {
		from = append(from, route.KeyPart{Namespace: "metadata", Name: expr.TimeToken})
	}

	if c.program.UsesMeta() {
		from = append(from, route.KeyPart{Namespace: "metadata"})
	}

	return from, true
}

func (c *scriptConfig) maySet(part route.KeyPart) bool {
	switch {
	case part == route.MessageKey():
		return c.program.MaySetKey()
	case part.Namespace == "metadata":
		return c.program.UsesMeta() && !isOwnMetadata(part.Name)
	}

	return part.Namespace == "payload"
}

func (c *scriptConfig) open(w worker) connectors.Middleware {
	return &scripter{worker: w, config: c, out: message.NewBatch(), rows: scriptRows{scratch: message.NewBatch()}}
}
