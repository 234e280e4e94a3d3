package link

import "time"

const heartbeatInterval = time.Second

// heartbeat ends the session if the server has restarted, provided that the owner needs to know.
func (p *pooled) heartbeat(s *pooledSession) {
	identifiable := s.server.RunID != "" && !s.server.IsCluster()
	if !identifiable || p.cfg.Watchful == nil || !p.cfg.Watchful() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != s || s.beating {
		return
	}
	identify := &query{infoServerCommand, func(r *Result) {
		s.beating = false
		if err := s.server.checkUnchanged(&r.Reply); err != nil {
			s.end(err)
		}
	}}
	s.beating = p.SendLocked(identify, Background) == nil
}
