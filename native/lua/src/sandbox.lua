-- Puts the sandbox together, once for each interpreter, of Lua's functions and ours: what scripts and libraries have as their
-- globals, and what registers the functions of a library. `shown` gets the tables that scripts may read but not change.
local shown, redis, libraries = ...

local error, getmetatable, next, rawset, select, setmetatable, tostring, type =
  error, getmetatable, next, rawset, select, setmetatable, tostring, type
local refuse, missing = refuse, missing

-- A script has an empty table in place of one that it must not change. Our functions know it by `shown`.
local function protect(t, metatable)
  local proxy = setmetatable({}, {__index = t, __newindex = refuse, __metatable = metatable or false})
  shown[proxy] = t
  return proxy
end

local globals = {
  _VERSION = _VERSION, assert = assert, collectgarbage = collectgarbage, error = error, gcinfo = gcinfo,
  getmetatable = getmetatable, ipairs = ipairs, load = load, loadstring = loadstring, next = next, pairs = pairs,
  pcall = pcall, rawequal = rawequal, rawget = rawget, rawset = rawset, select = select, setmetatable = setmetatable,
  tonumber = tonumber, tostring = tostring, type = type, unpack = unpack, xpcall = xpcall,
}

globals.string = protect(string)
globals.table = protect(table)
globals.math = protect(math)
globals.coroutine = protect(coroutine)
globals.os = protect({clock = clock})
globals.redis = protect(redis)
-- Valkey's name for it.
globals.server = globals.redis
for name, library in next, libraries do globals[name] = protect(library) end

setmetatable(globals, {__index = missing})
local environment = protect(globals, protect({}))
globals._G = environment

-- Methods of strings.
local of_strings = getmetatable('')
of_strings.__index = string
of_strings.__metatable = protect({__index = globals.string})

-- Libraries of functions. A function that is called has the globals of scripts, but for KEYS and ARGV, which it is given;
-- while its library is loaded there is only what registers it.
local of_library = {__index = globals, __newindex = refuse, __metatable = protect({})}
local library_environment = setmetatable({}, of_library)
shown[library_environment] = globals

local FLAGS = {
  ['no-writes'] = true, ['allow-oom'] = true, ['allow-stale'] = true, ['no-cluster'] = true,
  ['allow-cross-slot-keys'] = true,
}

-- What the library that is being loaded has registered.
local registered

local function fail(text)
  error({err = 'ERR ' .. text})
end

local function text_of(value, name)
  if type(value) ~= 'string' and type(value) ~= 'number' then fail(name .. ' must be a string') end
  return tostring(value)
end

local function function_of(value, name)
  if type(value) ~= 'function' then fail(name .. ' must be a function') end
  return value
end

-- What the named arguments of redis.register_function say, by their names.
local readers = {}

function readers.function_name(entry, value)
  entry.name = text_of(value, 'function_name argument given to redis.register_function')
end

function readers.description(entry, value)
  entry.description = text_of(value, 'description argument given to redis.register_function')
end

function readers.callback(entry, value)
  entry.callback = function_of(value, 'callback argument given to redis.register_function')
end

function readers.flags(entry, value)
  if type(value) ~= 'table' then
    fail('flags argument to redis.register_function must be a table representing function flags')
  end
  for position = 1, #value do
    if not FLAGS[value[position]] then fail('unknown flag given') end
    entry.flags[position] = value[position]
  end
end

local function named(arguments)
  if type(arguments) ~= 'table' then
    fail('calling redis.register_function with a single argument is only applicable to Lua table ' ..
      '(representing named arguments).')
  end
  local entry = {flags = {}}
  for key, value in next, arguments do
    if type(key) ~= 'string' and type(key) ~= 'number' then
      fail('named argument key given to redis.register_function is not a string')
    end
    if not readers[key] then fail('unknown argument given to redis.register_function') end
    readers[key](entry, value)
  end
  if not entry.name then fail('redis.register_function must get a function name argument') end
  if not entry.callback then fail('redis.register_function must get a callback argument') end
  return entry
end

local function register(...)
  if not registered then fail('redis.register_function can only be called on FUNCTION LOAD command') end
  local count, name, callback = select('#', ...), ...
  if count < 1 or count > 2 then fail('wrong number of arguments to redis.register_function') end
  local entry
  if count == 1 then
    entry = named(name)
  else
    entry = {
      name = text_of(name, 'first argument to redis.register_function'),
      callback = function_of(callback, 'second argument to redis.register_function'),
      flags = {},
    }
  end
  if not string.find(entry.name, '^[%w_]+$') then
    fail('Library names can only contain letters, numbers, or underscores(_) and must be at least one character long')
  end
  for position = 1, #registered do
    if registered[position].name == entry.name then fail('Function already exists in the library') end
  end
  registered[#registered + 1] = entry
end

local REDIS_NAMES = {
  'LOG_DEBUG', 'LOG_VERBOSE', 'LOG_NOTICE', 'LOG_WARNING', 'REDIS_VERSION', 'REDIS_VERSION_NUM',
}

-- The globals of a library that is being loaded, with these further fields in `redis`.
local function loading_globals(names)
  local api = {register_function = register, log = redis.log}
  for _, name in next, REDIS_NAMES do api[name] = redis[name] end
  for _, name in next, names do api[name] = redis[name] end
  setmetatable(api, getmetatable(globals))
  return setmetatable({redis = protect(api)}, getmetatable(globals))
end

local of_redis = loading_globals({})
local of_valkey = loading_globals({'SERVER_NAME', 'VALKEY_VERSION', 'VALKEY_VERSION_NUM'})
of_valkey.server = of_valkey.redis

-- Runs a library and returns what it has registered.
local function load_library(library, has_valkey_names)
  registered, of_library.__index = {}, has_valkey_names and of_valkey or of_redis
  library()
  return registered
end

-- Called after that, however it has ended.
local function end_loading()
  registered, of_library.__index = nil, globals
end

return {environment, globals, load_library, end_loading, library_environment}
