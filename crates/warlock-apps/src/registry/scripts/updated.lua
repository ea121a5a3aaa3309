-- Reads a page of the feed, from the position that all callers share or from a cursor behind it.
-- Returns whether changes were missed, whether there are more, whether the request was answered
-- before, whether the cluster is known, the shared position, the end of the page, and a row for
-- each entry that matters. A row has the position before its entry. Unless the entry is a flush,
-- the kind, the id, the record, its status and whether that is a change follow.

local position_key, feed, gone, cluster_key, receipt_key = unpack(KEYS)
local cluster, cursor, count, bytes_left = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])

if redis.call('EXISTS', feed) == 0 then
  redis.call('FEED.CREATE', feed, 'PREFIX', 'registry:status:', 'VALUES')
end
-- A request that is repeated reads the same part of the feed again.
local receipt = receipt_key and redis.call('GET', receipt_key)
local start, stop = redis.call('GET', position_key) or '0-0', '+'
if receipt then
  start, stop = receipt:match('(.+) (.+)')
end

-- A restored cluster has another id. The caller may have been told of changes that it has undone.
local known, noticed_by = (redis.call('GET', cluster_key) or ''):match('^(%x+) (.*)')
local missed = known and known ~= cluster or receipt and noticed_by == receipt_key

local function number(id)
  return tonumber(id:match('%-(%d+)'))
end

local function row_of(entry, before)
  local key, event = entry[2][2], entry[2][4]
  if event == 'reset' then
    return {before}
  end
  local kind, id = key:match('^registry:status:(%a+):(.*)')
  if not id or event ~= 'set' and event ~= 'del' and event ~= 'expired' then
    return nil
  end
  local record, status = unpack(redis.call('MGET', 'registry:' .. kind .. ':' .. id, key))
  local origin = record and tonumber(record:match('^%d+ %d+ (%d+)'))
  -- A registration is a change only for a caller who was told that the record is disconnected.
  local is_first = origin == number(entry[1])
    and redis.call('HEXISTS', gone, kind .. ':' .. id) == 0
  -- A deleted record has a later entry.
  local is_change = event ~= 'set' or record and not is_first
  bytes_left = bytes_left - #(record or id)
  return {before, kind, id, record, status, is_change and 1 or 0}
end

local position, rows = cursor ~= '' and cursor or start, {}
local entries = position == stop and {}
  or redis.call('XRANGE', feed, '(' .. position, stop, 'COUNT', count)
local more = #entries == count
missed = missed or entries[1] and number(entries[1][1]) ~= number(position) + 1
for _, entry in ipairs(entries) do
  if bytes_left < 0 then
    more = true
    break
  end
  rows[#rows + 1], position = row_of(entry, position), entry[1]
end

local function flag(is)
  return is and 1 or 0
end
return {flag(missed), flag(more), flag(receipt), flag(known == cluster), start, position, rows}
