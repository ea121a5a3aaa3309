-- Moves the shared position over changes that a caller is about to get. Returns 0 if another
-- request has come first. The arguments behind the fifth are the records that are disconnected.

local position_key, _, gone, cluster_key, receipt_key = unpack(KEYS)
local cluster, start, position, receipt_ms, retention_ms = unpack(ARGV, 1, 5)

if (redis.call('GET', position_key) or '0-0') ~= start
  or receipt_key and redis.call('EXISTS', receipt_key) == 1 then
  return 0
end
local known = (redis.call('GET', cluster_key) or ''):match('^(%x+) ')

for first = 6, #ARGV, 500 do
  local fields = {}
  for place = first, math.min(first + 499, #ARGV) do
    fields[#fields + 1] = ARGV[place]
    fields[#fields + 1] = ''
  end
  redis.call('HSETEX', gone, 'PX', retention_ms, 'FIELDS', #fields / 2, unpack(fields))
end
if receipt_key then
  redis.call('SET', receipt_key, start .. ' ' .. position, 'PX', receipt_ms)
end
if known ~= cluster then
  redis.call('SET', cluster_key, cluster .. ' ' .. (known and receipt_key or ''))
end
redis.call('SET', position_key, position)
return 1
