package gocronredlock_test

import (
	"testing"
	"testing/synctest"

	"github.com/go-co-op/gocron/v2"

	"github.com/redlock-go/redlock/gocronredlock"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/internal/testing/requirelock"
	"github.com/redlock-go/redlock/redlock"
)

// The constructors report invalid arguments, and OnError reports invalid lock options.
func TestConfig_Errors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		elector, err := gocronredlock.NewElector(f.q.Manager, "app", redlock.WithNoExpiry())
		require.NoError(f.t, err)
		reported := make(chan error, 1)
		elector.OnError = func(err error) { reported <- err }
		s, err := gocron.NewScheduler(elector.Option())
		require.NoError(f.t, err)
		_, err = s.NewJob(everyMinute(), gocron.NewTask(func() { t.Error("the job ran") }))
		require.NoError(f.t, err)
		s.Start()
		f.advanceTo(70)
		require.NoError(f.t, elector.Shutdown(t.Context(), s))
		close(reported)

		_, nilLocker := gocronredlock.NewLocker(nil)
		_, nilElector := gocronredlock.NewElector(nil, "app")
		_, noName := gocronredlock.NewElector(f.q.Manager, "")
		_, sharedLocker := gocronredlock.NewLocker(f.q.Manager, redlock.WithShared())
		_, sharedElector := gocronredlock.NewElector(f.q.Manager, "app", redlock.WithShared())
		requirelock.ConfigError(t, sharedLocker, "WithShared")
		requirelock.ConfigError(t, sharedElector, "WithShared")
		requirelock.ConfigError(t, <-reported, "auto_renew")
		requirelock.ConfigError(t, nilLocker, "manager")
		requirelock.ConfigError(t, nilElector, "manager")
		requirelock.ConfigError(t, noName, "name")
	})
}
