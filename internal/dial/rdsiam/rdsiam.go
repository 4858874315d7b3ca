// Package rdsiam logs in to Amazon RDS and Aurora with the AWS identity of the process, in place of a password.
package rdsiam

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/rds/auth"

	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Parameter is the parameter of a database's URL that selects such a login. Its value is the region.
const Parameter = access.RDSParameter

// ErrPassword is for a URL that has both kinds of login.
var ErrPassword = errors.New(Parameter + " and a password exclude each other (remove one of them)")

var regionName = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-\d+$`)

// Login makes the tokens of one user at one server. It is safe for concurrent use.
type Login struct {
	region, server, user string
	rules                *access.Rules

	mu          sync.Mutex
	credentials aws.CredentialsProvider // renews them when they expire
}

// New sends no request. server is a host and a port.
func New(region, server, user string, rules *access.Rules) (*Login, error) {
	if !regionName.MatchString(region) {
		return nil, errors.New(Parameter + " must be the region of the database, such as eu-west-1")
	}

	// A token has the key's id and the session token, and goes to whichever server a route names.
	if err := rules.CheckIdentity(access.RDSRemedy); err != nil {
		return nil, err
	}

	return &Login{region: region, server: server, user: user, rules: rules}, nil
}

// Token returns the password for one new connection. It is valid for 15 minutes, and must only be sent over TLS.
func (l *Login) Token(ctx context.Context) (string, error) {
	credentials, err := l.findCredentials(ctx)
	if err != nil {
		return "", fmt.Errorf("%s: load the settings of AWS: %w", Parameter, err)
	}

	token, err := auth.BuildAuthToken(ctx, l.server, l.region, l.user, credentials)
	if err != nil {
		return "", fmt.Errorf("%s: make a token: %w", Parameter, err)
	}

	return token, nil
}

func (l *Login) findCredentials(ctx context.Context) (aws.CredentialsProvider, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.credentials == nil {
		cfg, _, err := awsclient.Settings{Region: l.region}.Load(ctx, l.rules) // its HTTP client stays unused
		if err != nil {
			return nil, err
		}

		l.credentials = cfg.Credentials
	}

	return l.credentials, nil
}
