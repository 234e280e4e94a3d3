-- Reports which keys exist.
-- KEYS the keys of permits
-- ARGV ignored
-- Returns one digit for each key: 1 if it exists, otherwise 0.

-- digits describes a range of which count keys exist. Usually nearly all do, and bisecting saves most calls.
local function digits(from, to, count)
  local size = to - from + 1
  if count == 0 or count == size then
    return string.rep(count == 0 and '0' or '1', size)
  end
  local middle = math.floor((from + to) / 2)
  local left = redis.call('EXISTS', unpack(KEYS, from, middle))
  return digits(from, middle, left) .. digits(middle + 1, to, count - left)
end

return digits(1, #KEYS, redis.call('EXISTS', unpack(KEYS)))
