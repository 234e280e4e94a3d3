-- The scores in a queue of waiters; entries.lua describes the members. This file precedes each script that reads one.

-- Tickets start above 0. A lock has the first span of them, and a semaphore that of its number of permits.
local span = 1000000000000
-- Times are milliseconds on the queue's own clock, which starts at epoch, above all tickets.
local epoch = 2000000000000000
-- The marks of readers are above all times.
local reader_score = 3000000000000000
