-- Lists the live waiters for a lock and for its permits. It changes nothing.
-- KEYS[1], ARGV[1], ARGV[2] see entries.lua
-- Returns the number of waiters, and then the IDs of as many as fit into 24 kB.
local reply, size = {0}, 0
local entries = count_tickets()
for _, waiter in ipairs(entries > 0 and redis.call('ZRANGE', queue, 0, entries - 1) or {}) do
  if time_of(lease_prefix .. waiter) > now and notify(waiter, 'ping') then
    reply[1] = reply[1] + 1
    size = size + #waiter + 10
    if size <= 24000 then
      table.insert(reply, waiter)
    end
  end
end
return reply
