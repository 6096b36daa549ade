-- For wrk: asks for a path whose %d is one of some keys after another. The last line has the requests, and those a second.
local KEYS = 10000
local requests, sent = {}, 0

function init(arguments)
  for key = 1, KEYS do requests[key] = wrk.format("GET", arguments[1]:format(key)) end
end

function request()
  sent = sent + 1
  return requests[sent % KEYS + 1]
end

function done(summary)
  for kind, count in pairs(summary.errors) do
    if count > 0 then
      io.stderr:write(count, " requests have failed: ", kind, "\n")
      os.exit(1)
    end
  end
  print(summary.requests, summary.requests / summary.duration * 1e6)
end
