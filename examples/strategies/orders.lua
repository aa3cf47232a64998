-- The orders of sql/shop-single.sql and sql/shop-cart.sql, for one thread of wrk. See shops.py.
--
-- wrk does not tell a script which connection calls it. A placement's response therefore queues
-- the confirm for the next free connection, and the buyer's name identifies the order. A 429,
-- 503 or 504 names no buyer, so such orders are repeated at the end, when only they are open.
--
-- Once the time is over and every order is sold, the script prints a line for each order and ends
-- wrk: the order's start and end in seconds, and its units.

local ffi = require("ffi")
ffi.cdef([[
  typedef struct { long seconds, nanos; } timespec;
  int clock_gettime(int clock, timespec *time);
]])
local CLOCK_REALTIME, time = 0, ffi.new("timespec")
local POST = "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
  .. "Idempotency-Key: %s\r\nContent-Length: %d\r\n\r\n%s"
local CART = ',"lines":[{"item":"i%d","quantity":1},{"item":"i%d","quantity":1}]'
local ORDER = '{"buyer":"%s","reference":"%s","lines":[{"item":"i%d","quantity":1},'
  .. '{"item":"i%d","quantity":1},{"item":"i%d","quantity":1}]}'

-- "mixed", or always three items: as "carts" or as "orders".
local form = os.getenv("FORM")
local items, rate = tonumber(os.getenv("ITEMS")), tonumber(os.getenv("RATE"))
local open, open_count, failed_count, queued, sold = {}, 0, 0, {}, {}
-- In a paced run: the times for which connections wait, and the confirms without a connection.
local due, unclaimed = {}, 0
local ends_at, last_due, is_verified

local function now()
  ffi.C.clock_gettime(CLOCK_REALTIME, time)
  return tonumber(time.seconds) + tonumber(time.nanos) / 1e9
end

local function post(path, key, body)
  return POST:format(path, key, #body, body)
end

local function draw_item(taken, also_taken)
  local item = math.floor((items + 1) ^ math.random()) - 1
  while item == taken or item == also_taken do item = (item + 1) % items end
  return item
end

local function place(start)
  local buyer = ("%09d%09d"):format(math.random(999999999), math.random(999999999))
  local first = draw_item()
  local path, units = "/v1/items/i" .. first .. "/holds", 1
  local body = '{"quantity":1,"buyer":"' .. buyer .. '"}'
  if form ~= "mixed" or math.random(3) == 1 then
    local second = draw_item(first)
    local third = draw_item(first, second)
    body, units = body:sub(1, -2) .. CART:format(second, third) .. "}", 3
    if form == "orders" then
      path, body = "/v1/orders", ORDER:format(buyer, buyer, first, second, third)
    end
  end
  local call = post(path, buyer, body)
  open[buyer], open_count = { start = start, units = units, call = call }, open_count + 1
  return call
end

local function finish()
  if open_count == 0 then
    io.write(table.concat(sold))
    os.exit(0)
  elseif open_count == failed_count then
    for _, order in pairs(open) do table.insert(queued, order.call) end
    failed_count = 0
  end
end

function init()
  math.randomseed(tonumber(os.getenv("SEED")))
  last_due = now()
  ends_at = last_due + tonumber(os.getenv("DURATION"))
end

if rate > 0 then
  -- Orders arrive at random, as with `pgbench --rate`. Returns milliseconds.
  function delay()
    if unclaimed > 0 then
      unclaimed = unclaimed - 1
      return 0
    end
    last_due = last_due - math.log(1 - math.random()) / rate
    table.insert(due, last_due)
    return math.max(0, math.floor((math.min(last_due, ends_at) - now()) * 1000))
  end
end

function request()
  if #queued > 0 then return table.remove(queued, 1) end
  local moment = now()
  local wanted = table.remove(due, 1) or moment
  if is_verified and math.max(moment, wanted) < ends_at then
    return place(math.min(moment, wanted))
  end
  if is_verified then finish() end
  -- wrk only parses the first request. After the end, it still needs one for each connection.
  is_verified = true
  return wrk.format("GET", "/livez")
end

function response(status, _, body)
  if status == 429 or status == 503 or status == 504 then
    failed_count = failed_count + 1
    return
  elseif status >= 300 then
    io.stderr:write("an order was refused: ", status, " ", body, "\n")
    os.exit(1)
  end
  local buyer = body:match('"buyer":"(%d+)"')
  if not buyer then return end
  if body:match('"state":"(%a+)"') ~= "sold" then
    local path = "/v1/holds/" .. body:match('"id":"([^"]+)"') .. "/confirm"
    open[buyer].call = post(path, buyer .. "c", "{}")
    table.insert(queued, open[buyer].call)
    unclaimed = unclaimed + 1
  else
    table.insert(sold, ("order %f %f %d\n"):format(open[buyer].start, now(), open[buyer].units))
    open[buyer], open_count = nil, open_count - 1
  end
end

function done()
  io.stderr:write("some orders were not sold in time\n")
  os.exit(1)
end
