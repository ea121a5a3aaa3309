-- Runs a random program, and tells all that it has seen. Of an error it only notes that there is
-- one: their words change.
local out, a, b, c, t, z = {}, 1, 'b', nil, {}, 0

local function text(v, depth)
  if v ~= v then return 'nan' end
  if v == 0 then return '0' end
  if type(v) == 'number' then return string.format('%.17g', v) end
  if type(v) == 'string' then return '<' .. v .. '>' end
  if type(v) == 'boolean' then return tostring(v) end
  if type(v) ~= 'table' or depth > 3 then return type(v) end
  local all = {}
  for k, e in pairs(v) do all[#all + 1] = text(k, 9) .. '=' .. text(e, depth + 1) end
  table.sort(all, function(x, y) return redis.sha1hex(x) < redis.sha1hex(y) end)
  return '{' .. table.concat(all, ',') .. '}'
end

local function see(...)
  for i = 1, select('#', ...) do out[#out + 1] = text((select(i, ...)), 0) end
end

local function try(...)
  return (function(ok, ...) if ok then return ... end return 'error' end)(pcall(...))
end

local function second(_, x) return x end
local m = {__index = second, __add = second, __concat = type, __unm = type, __call = second}
m = setmetatable({}, m)

local ok = pcall(function() PROGRAM end)
for _, f in ipairs(t) do see(try(f)) end
see(a, b, c)
return {ok and 1 or 0, table.concat(out, ' ')}
