-- A job queue in the style of the libraries for Redis. ARGV: action, prefix, time, and its own.
local call = redis.call
local counter, waiting, active, delayed, done, events, meta = unpack(KEYS)
local prefix, now = ARGV[2], tonumber(ARGV[3])

local function announce(event, id, ...)
  local kept = call("HGET", meta, "events") or 1000
  call("XADD", events, "MAXLEN", "~", kept, "*", "event", event, "job", id, ...)
end

local function record(list)
  local fields = {}
  for i = 1, #list, 2 do fields[list[i]] = list[i + 1] end
  return fields
end

local function promote()
  local due = call("ZRANGEBYSCORE", delayed, 0, now, "LIMIT", 0, 100)
  if #due == 0 then return end
  call("ZREM", delayed, unpack(due))
  for _, id in ipairs(due) do
    call("LPUSH", waiting, id)
    announce("waiting", id, "previous", "delayed")
  end
end

local function is_limited()
  local key = prefix .. "rate:" .. math.floor(now / 1000)
  local count = call("INCR", key)
  if count == 1 then call("PEXPIRE", key, 1000) end
  return count > math.max(1e6, tonumber(call("HGET", meta, "rate") or "0"))
end

local function add(options, data)
  local id = call("INCR", counter) .. ""
  local fields = {"data", data, "options", cjson.encode(options), "added", now}
  for name, value in pairs(options) do
    if type(value) ~= "table" then
      table.insert(fields, name)
      fields[#fields + 1] = tostring(value)
    end
  end
  call("HMSET", prefix .. id, unpack(fields))
  if options.delay > 0 and not options["urgent"] then
    call("ZADD", delayed, now + options.delay * 500 + bit.band(tonumber(id), 0xff), id)
  else
    call("LPUSH", waiting, id)
  end
  announce("added", id, "name", options.name)
  return id
end

local function take(owner)
  promote()
  if call("HEXISTS", meta, "paused") == 1 or is_limited() then return nil end
  local id = call("RPOPLPUSH", waiting, active)
  if not id then return nil end
  local key = prefix .. id
  call("SET", key .. ":lock", owner, "PX", 3600000)
  call("HINCRBY", key, "started", 1)
  call("SADD", prefix .. "running", id)
  announce("active", id)
  return {id, call("HGETALL", key), 0}
end

local function finish(owner, id)
  local key = prefix .. id
  if call("EXISTS", key) ~= 1 or call("GET", key .. ":lock") ~= owner then
    return redis.error_reply("the job " .. id .. " is not locked")
  end
  call("DEL", key .. ":lock")
  call("SREM", prefix .. "running", id)
  call("LREM", active, -1, id)
  local job = record(call("HMGET", key, "name", "attempts", "added", "started"))
  local ok, data = pcall(cjson.decode, call("HGET", key, "data"))
  local user = ok and string.match(data.to[1], "^(%w+)@") or "nobody"
  local result = string.format("%s:%d:%s", user:upper(), #data.text, string.sub(owner, 1, 8))
  call("HSET", key, "result", cmsgpack.pack({result, job, now}))
  call("ZADD", done, now, id)
  for _, old in ipairs(call("ZREVRANGE", done, 50, -1)) do call("DEL", prefix .. old) end
  call("ZREMRANGEBYRANK", done, 0, -51)
  call("PUBLISH", prefix .. "finished", table.concat({id, result}, " "))
  announce("completed", id, "result", result)
  return redis.status_reply("OK")
end

if ARGV[1] == "add" then
  return add(cmsgpack.unpack(ARGV[4]), ARGV[5])
elseif ARGV[1] == "take" then
  return take(ARGV[4])
end
return finish(ARGV[4], ARGV[5])
