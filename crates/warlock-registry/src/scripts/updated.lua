-- Reads the feed from the position that all callers share, and moves that position.
-- Returns whether changes were missed, whether there are more, and for each record that changed
-- its id, the record, its status and its kind.

local position_key, feed, gone, cluster_key, receipt_key = unpack(KEYS)
local cluster, count_left, bytes_left = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local entries_left, receipt_ms, retention_ms = tonumber(ARGV[4]), ARGV[5], ARGV[6]

if redis.call('EXISTS', feed) == 0 then
  redis.call('FEED.CREATE', feed, 'PREFIX', 'registry:status:', 'VALUES')
end
-- A request that is repeated reads the same part of the feed again.
local receipt = receipt_key and redis.call('GET', receipt_key)
local start, stop = redis.call('GET', position_key) or '0-0', '+'
if receipt then
  start, stop = receipt:match('(.+) (.+)')
end

local found, kinds, missed = {}, {}, 0
-- A restored cluster has another id. The caller may have been told of changes that it has undone.
local known, noticed_by = (redis.call('GET', cluster_key) or ''):match('^(%x+) (.*)')
if known and known ~= cluster or receipt and noticed_by == receipt_key then
  missed = 1
end

local function number(id)
  return tonumber(id:match('%-(%d+)'))
end

-- Returns false if the entry must wait for the next reply.
local function take(entry)
  local key, event = entry[2][2], entry[2][4]
  if event == 'reset' then
    -- A flush has taken the position too, so what came before may have been reported.
    found, kinds, missed = {}, {}, 1
  end
  if event ~= 'set' and event ~= 'del' and event ~= 'expired' then
    return true
  end
  local kind, id = key:match('^registry:status:(%a+):(.*)')
  if not id or kinds[id] then
    -- A reply has one place for a hyperty and a data object with the same id.
    return kinds[id] == kind
  end
  local record, status = unpack(redis.call('MGET', 'registry:' .. kind .. ':' .. id, key))
  local origin = record and tonumber(record:match('^%d+ %d+ (%d+)'))
  -- A registration is a change only for a caller who was told that the record is disconnected.
  local is_first = origin == number(entry[1])
    and redis.call('HEXISTS', gone, kind .. ':' .. id) == 0
  if event == 'set' and (not record or is_first) then
    -- A deleted record has a later entry.
    return true
  end
  count_left, bytes_left = count_left - 1, bytes_left - #(record or id)
  if count_left < 0 or bytes_left < 0 then
    return false
  end
  kinds[id], found[#found + 1] = kind, {id, record, status, kind}
  return true
end

local position, more = start, 0
while more == 0 and position ~= stop do
  local entries = redis.call('XRANGE', feed, '(' .. position, stop, 'COUNT', 1000)
  if #entries == 0 then
    break
  elseif number(entries[1][1]) ~= number(position) + 1 then
    missed = 1
  end
  for _, entry in ipairs(entries) do
    entries_left = entries_left - 1
    if entries_left < 0 or not take(entry) then
      more = 1
      break
    end
    position = entry[1]
  end
end

if not receipt then
  for _, row in ipairs(found) do
    if not row[3] then
      redis.call('HSETEX', gone, 'PX', retention_ms, 'FIELDS', 1, row[4] .. ':' .. row[1], '')
    end
  end
  if receipt_key then
    redis.call('SET', receipt_key, start .. ' ' .. position, 'PX', receipt_ms)
  end
  if known ~= cluster then
    redis.call('SET', cluster_key, cluster .. ' ' .. (known and receipt_key or ''))
  end
  redis.call('SET', position_key, position)
end
return {missed, more, found}
