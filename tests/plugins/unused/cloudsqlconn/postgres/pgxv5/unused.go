// Package pgxv5 is a part of cloudsqlconn.
package pgxv5

import (
	"errors"

	"cloud.google.com/go/cloudsqlconn"
)

func RegisterDriver(string, ...cloudsqlconn.Option) (func() error, error) {
	return nil, errors.New("not part of this program")
}
