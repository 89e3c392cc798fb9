package health_test

import (
	"net/http"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func incidentPromises() []promise {
	release := func(w *world) { w.cli("backup", "release", "--vm", "db", "--yes") }
	holdFor := func(span time.Duration) func(*world) {
		return func(w *world) {
			w.call("root", http.MethodPost, "/v1/backup_hold", `{"vm": "db"}`)
			w.pass(span, time.Hour)
		}
	}
	encrypt := func(w *world) {
		w.backups.anomaly = &fsm.AnomalyReport{Before: w.backupsOfDB()[0].Manifest, Reason: "much has changed", Hold: 7 * day}
		w.backUpDB("vault")
		w.backups.anomaly = nil
	}
	released := byHand("Release them", release)
	return []promise{
		{kind: api.KindVM, name: "db", code: api.EventCopiesHeld, setUp: withBackups, lossOnly: true, faults: []fault{
			{"held", holdFor(day + time.Hour), released},
			{"held again", func(w *world) {
				holdFor(13 * time.Hour)(w)
				holdFor(13 * time.Hour)(w)
			}, released},
		}},
		{kind: api.KindVM, name: "db", code: api.EventBackupAnomaly, setUp: withBackups, lossOnly: true, faults: []fault{
			{"false alarm", encrypt, byHand("only a hint", release).instead()},
			{"attack", encrypt, agreeing("only a hint").run("backup hold db").next(released.on(api.KindVM, "db", api.EventCopiesHeld))},
		}},
	}
}
