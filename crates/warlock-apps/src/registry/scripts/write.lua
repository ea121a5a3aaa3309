-- Changes one record, its status and its index entries in one step.
-- Returns "changed" or "unchanged" for the status, or why nothing was done.

local record_key, status_key, feed = KEYS[1], KEYS[2], KEYS[3]
local verb, kind, id, owner, status, sent = unpack(ARGV, 1, 6)
local retention_ms, bytes_max = tonumber(ARGV[7]), tonumber(ARGV[8])
local per_user_max = tonumber(ARGV[9])

-- A script that fails halfway keeps its writes. So they are planned first, and made at the end.
local planned = {}
local function plan(...)
  planned[#planned + 1] = {...}
end

-- Names and values stay JSON text, because cjson would round numbers and turn [] into {}.
local function read_members(text, members)
  for name, value in text:gmatch('([^\t\n]+)\t([^\n]+)') do
    members[name] = value
  end
  return members
end

-- user://example.org/ana@mail.org has the address ana@mail.org, and user://example.org/ana has
-- ana@example.org, also with a port.
local function mail_of(user)
  local mail
  for part in user:gmatch('[^/:]+') do
    mail = part:find('@', 1, true) and part or mail
  end
  local host, name = user:match('^%a+://([^/]+)/([^/]+)$')
  return mail or host and name .. '@' .. host:gsub(':%d+$', '')
end

-- The set of the indexes that list a record with these members.
local function indexes_of(members)
  local function text(name)
    local json = members['"' .. name .. '"']
    return json and json ~= 'null' and cjson.decode(json)
  end
  local indexes = {}
  local function add(name, value)
    if value then
      indexes['registry:' .. name .. ':' .. value] = true
    end
  end
  if kind == 'hyperty' then
    indexes['registry:hyperties'] = true
    add('user', text('userID'))
    add('email', mail_of(text('userID')))
    add('guid', text('guid'))
  else
    add('name', text('name'))
    add('reporter', text('reporter'))
  end
  return indexes
end

-- An entry expires with its record. While it is alone in its index the key expires instead of
-- the field, which takes a tenth of the memory.
local function enter(index, ms)
  local left = redis.call('PTTL', index)
  if left == -2 or left >= 0 and redis.call('HEXISTS', index, id) == 1 then
    plan('HSET', index, id, '')
    plan('PEXPIRE', index, ms)
    return
  elseif left >= 0 then
    plan('HPEXPIRE', index, left, 'FIELDS', 1, redis.call('HKEYS', index)[1])
    plan('PERSIST', index)
  end
  plan('HSETEX', index, 'PX', ms, 'FIELDS', 1, id, '')
end

-- The number of the feed's next entry. A record keeps that of its first registration, so that
-- updated.lua can tell it from the changes.
local function next_entry()
  local last = redis.call('XREVRANGE', feed, '+', '-', 'COUNT', 1)[1]
  return string.format('%d', (last and last[1]:match('%-(%d+)') or 0) + 1)
end

-- Eviction would take records from their indexes, and indexes from their records.
local function evicts()
  return redis.acl_check_cmd('INFO')
    and not redis.call('INFO', 'memory'):find('maxmemory_policy:noeviction', 1, true)
end

local stored, was = unpack(redis.call('MGET', record_key, status_key))
local old = stored and read_members(stored, {})
if not old and verb ~= 'replace' or old and owner ~= '' and old['"userID"'] ~= owner then
  return 'absent'
elseif not old and evicts() then
  return 'evicting'
elseif not old and owner ~= '' then
  if redis.call('HLEN', 'registry:user:' .. cjson.decode(owner)) >= per_user_max then
    return 'full'
  end
end
was = was or 'disconnected'
status = status ~= '' and status or was
if verb == 'change' and sent == '' then
  -- A keep-alive adds no data. A script whose first write needs no memory runs on a full node.
  plan('PEXPIRE', record_key, retention_ms)
end
if redis.call('EXISTS', feed) == 0 then
  plan('FEED.CREATE', feed, 'PREFIX', 'registry:status:', 'VALUES')
end

local indexes, life_ms = {}, 0
if verb == 'delete' then
  status = 'disconnected'
  plan('DEL', record_key)
else
  local members = read_members(sent, verb == 'change' and read_members(stored, {}) or {})
  life_ms = status == 'disconnected' and 0 or members['"expires"'] * 1000
  status = life_ms == 0 and 'disconnected' or status

  local now = redis.call('TIME')[1]
  local started, origin = (stored or ''):match('^(%d+) %d+ (%d+)')
  origin = origin or status == 'disconnected' and 0 or next_entry()
  local lines = {(started or now) .. ' ' .. now .. ' ' .. origin .. '\n'}
  for name, value in pairs(members) do
    lines[#lines + 1] = name .. '\t' .. value .. '\n'
  end
  local record = table.concat(lines)
  if #record - #lines[1] > bytes_max then
    return 'large'
  end
  plan('SET', record_key, record, 'PX', life_ms + retention_ms)
  indexes = indexes_of(members)
end
for index in pairs(indexes) do
  enter(index, life_ms + retention_ms)
end
for index in pairs(old and indexes_of(old) or {}) do
  if not indexes[index] then
    plan('HDEL', index, id)
  end
end

-- The feed gets "set" or "del" only for a change. The key is absent while disconnected.
if status == 'disconnected' then
  plan('DEL', status_key)
elseif status == was then
  plan('PEXPIRE', status_key, life_ms)
else
  plan('SET', status_key, status, 'PX', life_ms)
end

for _, command in ipairs(planned) do
  if not redis.acl_check_cmd(unpack(command)) then
    return redis.error_reply('NOPERM the user needs ' .. command[1] .. ' on ~registry:*')
  end
end
for _, command in ipairs(planned) do
  redis.call(unpack(command))
end
return status == was and 'unchanged' or 'changed'
