package mysql

import (
	"context"
	"errors"
	"net/url"

	"github.com/go-sql-driver/mysql"

	"github.com/mqbridge/mqb/internal/dial/rdsiam"
	"github.com/mqbridge/mqb/internal/security/access"
)

// useIAM gives each new connection a fresh token, if the URL asks for that. It returns nil otherwise. The server
// needs the token in clear text, so TLS must be certain.
func useIAM(cfg *mysql.Config, query url.Values, rules *access.Rules) (*rdsiam.Login, error) {
	switch {
	case !query.Has(rdsiam.Parameter):
		return nil, nil
	case cfg.Passwd != "":
		return nil, rdsiam.ErrPassword
	case cfg.TLS == nil && cfg.TLSConfig != "skip-verify":
		return nil, errors.New(rdsiam.Parameter + " needs TLS (add ssl-mode=verify_identity, and ssl-ca with the certificates of RDS)")
	}

	login, err := rdsiam.New(query.Get(rdsiam.Parameter), cfg.Addr, cfg.User, rules)
	if err != nil {
		return nil, err
	}

	cfg.AllowCleartextPasswords = true
	return login, cfg.Apply(mysql.BeforeConnect(func(ctx context.Context, next *mysql.Config) (err error) {
		next.Passwd, err = login.Token(ctx)
		return err
	}))
}
