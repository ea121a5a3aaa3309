-- Returns the id, the record and the status of everything in an index, or nil if that is too much.

local index, records, statuses = KEYS[1], ARGV[1], ARGV[2]
local count_max, bytes_left = tonumber(ARGV[3]), tonumber(ARGV[4])

if redis.call('HLEN', index) > count_max then
  return false
end
local found = {}
for _, id in ipairs(redis.call('HKEYS', index)) do
  local pair = redis.call('MGET', records .. id, statuses .. id)
  if pair[1] then
    bytes_left = bytes_left - #pair[1]
    if bytes_left < 0 then
      return false
    end
    found[#found + 1] = {id, pair[1], pair[2]}
  end
end
return found
