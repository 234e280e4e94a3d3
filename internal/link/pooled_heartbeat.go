package link

import "time"

const heartbeatInterval = time.Second

// heartbeat ends the session if the server has restarted, provided that the owner needs to know. It
// does not compete with the application for a Limiter's permits or for a full pool.
func (p *pooled) heartbeat(s *pooledSession) {
	identifiable := s.server.RunID != "" && !s.server.IsCluster()
	if !identifiable || p.cfg.Watchful == nil || !p.cfg.Watchful() {
		return
	}
	if r := p.route.Load(); r.hasLimiter() || r.isPoolFull() {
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
