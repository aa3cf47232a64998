-- A flash sale for wrk: every request is a new buyer who asks for one unit. See README.md.

local function setting(name, fallback)
  local value = tonumber(os.getenv(name) or fallback or "")
  if not value or value < 0 then
    io.stderr:write(name, " must be set to a number, 0 or more\n")
    os.exit(2)
  end
  return value
end

local stock, p95_ms_max = setting("STOCK"), setting("P95_MS", 100)
local threads, sent = {}, 0

-- Each thread has its own globals, which `done` adds up.
granted, sold_out, failed = 0, 0, 0

function setup(thread)
  -- A key from another thread or run would replay its hold and count as a second grant.
  local random = assert(io.open("/dev/urandom", "rb"))
  thread:set("prefix", ("%02x"):rep(8):format(random:read(8):byte(1, 8)))
  random:close()
  table.insert(threads, thread)
end

function init()
  wrk.headers["Content-Type"] = "application/json"
  local token_file = os.getenv("HOLDFAST_TOKEN_FILE")
  if token_file then
    local token = assert(io.open(token_file)):read("*a"):match("[!-~]+")
    wrk.headers["Authorization"] = "Bearer " .. token
  end
end

function request()
  sent = sent + 1
  local buyer = prefix .. "-" .. sent
  wrk.headers["Idempotency-Key"] = buyer
  return wrk.format("POST", nil, nil, '{"quantity":1,"buyer":"' .. buyer .. '"}')
end

function response(status, _, body)
  if status == 201 then
    granted = granted + 1
  elseif status == 409 and body:find('/sold-out"', 1, true) then
    sold_out = sold_out + 1
  else
    if failed == 0 then io.stderr:write("first failure: ", status, " ", body, "\n") end
    failed = failed + 1
  end
end

local function total(name)
  local sum = 0
  for _, thread in ipairs(threads) do sum = sum + thread:get(name) end
  return sum
end

function done(summary, latency)
  local errors, grants = summary.errors, total("granted")
  local failures = total("failed") + errors.connect + errors.read + errors.write + errors.timeout
  local p95_ms = latency:percentile(95) / 1000
  print(("granted=%d sold_out=%d failed=%d p95_ms=%.2f seconds=%.3f"):format(
    grants, total("sold_out"), failures, p95_ms, summary.duration / 1e6))

  local faults = {}
  if grants > stock then table.insert(faults, "oversold by " .. (grants - stock)) end
  if grants == 0 and stock > 0 then table.insert(faults, "nothing was granted") end
  if failures > 0 then table.insert(faults, failures .. " requests failed") end
  if p95_ms >= p95_ms_max then table.insert(faults, "p95 is not below " .. p95_ms_max .. " ms") end
  print(#faults == 0 and "PASSED" or "FAILED: " .. table.concat(faults, "; "))
  os.exit(#faults == 0 and 0 or 1)
end
