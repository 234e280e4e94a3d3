-- The restart guard's functions. This file precedes each script that uses them.

-- info_field returns a field of the reply to INFO, or nil.
local function info_field(info, name)
  local _, last = string.find(info, name, 1, true)
  return last and string.match(info, '^%w+', last + 1)
end

-- admission returns the server's incarnation and what admit.lua recorded for it and a key
-- prefix: the longest guard whose quarantine has ended (0 if none has), and the longest TTL.
--
-- The incarnation changes on a restart and on a promotion. So does master_replid, but it also
-- changes when the first replica connects, so it serves only as the key of a cache that saves
-- the second INFO.
--
-- A master that has had no replica for repl-backlog-ttl sets master_replid2 to zeros, and loses
-- nothing. It keeps its incarnation, because a promotion never sets zeros. A promotion can
-- therefore go unnoticed if no script looks for a whole repl-backlog-ttl after it. It can also go
-- unnoticed if the server had no backlog, and a replica connects before the next script looks.
local function admission(hash, prefix)
  local replication = redis.call('INFO', 'replication')
  local replid = info_field(replication, 'master_replid:')
  local record, cached_for, id = unpack(redis.call('HMGET', hash, 'guard:' .. prefix, 'replid', 'incarnation'))
  local is_master = info_field(replication, 'role:') == 'master'
  if not replid or cached_for ~= replid or not is_master then
    local run_id = info_field(redis.call('INFO', 'server'), 'run_id:')
    local replid2 = info_field(replication, 'master_replid2:')
    local same_process = id and string.sub(id, 1, #run_id) == run_id
    if not (is_master and same_process and string.find(replid2, '^0+$')) then
      id = run_id .. replid2
    end
    if replid then
      redis.pcall('HSET', hash, 'replid', replid, 'incarnation', id)
    end
  end
  if not record or string.sub(record, 1, #id) ~= id then
    return id, 0, nil
  end
  local cleared, max_ttl = string.match(record, '^ (%d+) (%d+)$', #id + 1)
  return id, tonumber(cleared), tonumber(max_ttl)
end

-- guard_error returns an error reply if a client with this guard may not create or
-- prolong a key for ttl. A client without a guard passes nil.
local function guard_error(hash, ttl, guard, prefix)
  if not guard then
    return nil
  end
  local _, cleared, max_ttl = admission(hash, prefix)
  if cleared < tonumber(guard) then
    return redis.error_reply('KEPTOUT the server restarted or lost its data, and may have lost locks')
  end
  if tonumber(ttl) > max_ttl then
    return redis.error_reply(string.format(
      'ERR the TTL exceeds %.0f ms, the restart_guard of another process; raise it everywhere and call Admit', max_ttl))
  end
end
