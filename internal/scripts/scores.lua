-- Reads scores as integers. This file precedes each script that uses a sorted set.
-- Dragonfly and Garnet run Lua 5.4, where a score can arrive as a float or as text like 2E+15. Dragonfly
-- returns a float as a string, and Garnet passes only 14 of its digits to a command. Adding 0 converts
-- the text, because the tonumber of miniredis fails for 3e+15.

-- score_of returns the score of a member, or false.
local function score_of(set, member)
  local score = redis.call('ZSCORE', set, member)
  return score and math.floor(score + 0)
end

-- member_at returns the member with a rank and its score, or nil.
local function member_at(set, rank)
  local found = redis.call('ZRANGE', set, rank, rank, 'WITHSCORES')
  return found[1], found[2] and math.floor(found[2] + 0)
end
