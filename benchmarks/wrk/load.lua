-- One load: METHOD PATH [KEYS [BODY...]].
--
-- KEYS > 0 spreads the requests over PATH/0 .. PATH/KEYS-1, in order and then again from the start. If it is 0,
-- several bodies are sent in turn.
-- The tokens come from VAULT_TOKEN, so that they never show in a process list. They are separated by spaces, and
-- are used in turn. The requests are built once, before the clock starts. At the end one JSON line goes to stderr:
-- latencies in microseconds, errors by kind ("status" counts responses over 399).

local requests, tokens, sent = {}, {}, 0

-- Stores the text of a request before and after its token.
local function add(method, path, body)
  requests[#requests + 1] = { wrk.format(method, path, nil, body):match("^(.-)<token>(.*)$") }
end

function init(args)
  local method, path = args[1], args[2]
  local keys, body = tonumber(args[3] or "0"), args[4]
  for token in os.getenv("VAULT_TOKEN"):gmatch("%S+") do tokens[#tokens + 1] = token end
  tokens[1] = tokens[1] or ""
  wrk.headers["X-Vault-Token"] = "<token>"
  if body then wrk.headers["Content-Type"] = "application/json" end
  if keys == 0 then
    add(method, path, body)
    for more = 5, #args do add(method, path, args[more]) end
  end
  for key = 0, keys - 1 do add(method, path .. "/" .. key, body) end
end

function request()
  local parts, token = requests[sent % #requests + 1], tokens[sent % #tokens + 1]
  sent = sent + 1
  return parts[1] .. token .. parts[2]
end

function done(summary, latency)
  local e = summary.errors
  io.stderr:write(string.format(
    '{"requests":%d,"seconds":%.6f,"p50_us":%d,"p90_us":%d,"p99_us":%d,"max_us":%d,' ..
    '"errors":{"connect":%d,"read":%d,"write":%d,"timeout":%d,"status":%d}}\n',
    summary.requests, summary.duration / 1e6,
    latency:percentile(50), latency:percentile(90), latency:percentile(99), latency.max,
    e.connect, e.read, e.write, e.timeout, e.status))
end
