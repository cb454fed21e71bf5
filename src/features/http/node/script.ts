/**
 * The Lua actions of the proxy, and their inputs. HAProxy's rules can name a header only in the
 * configuration, which would need a reload for each label, and cannot make a request of their own.
 * Only the routes that have such a label run the script. It reads a label's text as data from texts.map.
 */
import { createHash } from "node:crypto";
import { originHeader } from "../model/cors.ts";
import { sortRedirects } from "../model/redirects.ts";
import type { Header } from "../model/site-parsers.ts";
import type { SiteRules } from "../model/site-rules.ts";
import { hopHeader } from "./hop.ts";
import { forwardAuthBytesMax, forwardAuthMsMax } from "./limits.ts";
import { reply, when } from "./syntax.ts";

export const scriptFile = "proxy.lua";

/** How `hop` reaches an authentication service. */
export interface AuthRoute {
  readonly host: string;
  readonly hopValue: string;
}

/** The headers in which oauth2-proxy, Authelia, authentik and Tinyauth name the user. */
export const identityPrefixes: readonly string[] = ["remote-", "x-auth-request-", "x-authentik-"];
const identityHeaders = [
  ...identityPrefixes,
  ...["user", "email", "groups", "preferred-username"].map((name) => `x-forwarded-${name}`),
];

/** Returns the entries of a service in texts.map. All but the page have lines with fields that tabs separate. */
export function listScriptInputs(
  rules: SiteRules,
  authRoute: AuthRoute | null,
): Readonly<Record<string, string | undefined>> {
  const { requestHeaders, responseHeaders, redirects, forwardAuth, unavailablePage } = rules;
  const join = (rows: readonly (readonly unknown[])[]) =>
    rows.map((row) => `${row.join("\t")}\n`).join("");
  const joinHeaders = (headers: readonly Header[] = []) =>
    join(headers.map(({ name, value }) => [name, value]));
  const identity = [
    ...(forwardAuth ? [...identityHeaders, ...forwardAuth.headers] : []),
    ...(rules.needsLogin ? identityPrefixes : []),
  ];
  return {
    page: unavailablePage,
    request: joinHeaders(requestHeaders),
    response: joinHeaders(responseHeaders),
    redirects: join(
      sortRedirects(redirects ?? []).map(({ host, path, isPrefix, target, status }) => [
        host ?? "",
        isPrefix ? "prefix" : "exact",
        path,
        status,
        target,
      ]),
    ),
    identity: join(identity.map((name) => [name.replace(/\W|_/g, "-")])),
    gate: join(
      forwardAuth && authRoute ? [[forwardAuth.uri, authRoute.host, authRoute.hopValue]] : [],
    ),
  };
}

export function loadScript(questionSocket: string): string[] {
  return [
    // A new script changes the configuration, and so causes a reload.
    `# ${scriptFile} ${createHash("sha256").update(script).digest("hex")}`,
    `setenv SHOAL_QUESTIONS ${questionSocket}`,
    ".if feature(LUA)",
    ".if version_atleast(3.2)",
    "tune.lua.bool-sample-conversion normal",
    ".endif",
    `lua-load-per-thread ${scriptFile}`,
    ".endif",
  ];
}

type Action =
  | "redirect"
  | "answer_preflight"
  | "authenticate"
  | "respond"
  | "edit_request"
  | "edit_response"
  | "show_page";

/** Returns the rules that run an action. A proxy that cannot run it refuses the request. */
export function runScript(
  direction: "request" | "response",
  action: Action,
  ...conditions: string[]
): string[] {
  const text = "This site needs an HAProxy that was built with Lua.";
  return [
    ".if feature(LUA)",
    when(`http-${direction} lua.${action}`, ...conditions),
    ".else",
    when(reply(503, text).replace("http-request", `http-${direction}`), ...conditions),
    ".endif",
  ];
}

export const script: string = String.raw`-- Shoal writes this file.
local texts = Map.new("texts.map", Map._str)
local question_socket = os.getenv("SHOAL_QUESTIONS")
local hop_header = "${hopHeader}"

local function set_of(words)
  local set = {}
  for word in words:gmatch("%S+") do set[word] = true end
  return set
end

-- These headers describe one connection or one body, so they are never passed on.
local framing = set_of("connection content-length expect keep-alive proxy-connection te trailer "
  .. "transfer-encoding upgrade " .. hop_header)
local reserved = set_of("host forwarded proxy x-real-ip")

local function read_text(txn, name)
  local encoded = texts:lookup(txn:get_var("txn.service") .. "/" .. name)
  return encoded and txn.c:b64dec(encoded) or ""
end

local function read_rows(txn, name)
  local rows = {}
  for line in read_text(txn, name):gmatch("([^\n]*)\n") do
    local row = {}
    for field in (line .. "\t"):gmatch("([^\t]*)\t") do row[#row + 1] = field end
    rows[#rows + 1] = row
  end
  return rows
end

local function starts_with(text, prefix)
  return text:sub(1, #prefix) == prefix
end

-- CGI and PHP read all of these spellings as one name.
local function fold(name)
  return (name:gsub("%W", "-"))
end

-- An entry that ends with a hyphen stands for all names that begin with it.
local function is_listed(rows, name)
  for _, row in ipairs(rows) do
    if name == row[1] or (row[1]:sub(-1) == "-" and starts_with(name, row[1])) then return true end
  end
  return false
end

-- Returns the rest of a path after as many segments as the prefix has, as the client has written it.
local function skip_prefix(path, prefix)
  local plain = path:gsub("%%2[Ff]", "///")
  local at = 1
  for _ in prefix:gmatch("/") do at = plain:match("^/*[^/]*()", at) end
  local start = plain:match("^/*()", at)
  return start == at and "" or "/" .. path:sub(start)
end

local function prepare(txn, status, headers, body)
  txn:set_priv({ status, headers, body })
  txn:set_var("txn.answer", "prepared")
end

local refusals = { [403] = "Forbidden", [404] = "Not Found", [410] = "Gone" }

core.register_action("redirect", { "http-req" }, function(txn)
  local domain, path = txn:get_var("txn.domain"), txn:get_var("txn.path")
  for _, row in ipairs(read_rows(txn, "redirects")) do
    local host, kind, source, status, target = table.unpack(row)
    status = tonumber(status)
    local matches = path == source or (kind == "prefix" and starts_with(path, source .. "/"))
      -- Many programs ignore a final slash, which must not get around a refusal.
      or (target == "" and path == source .. "/")
    if matches and (host == "" or host == domain or host == txn:get_var("txn.host")) then
      if target == "" then
        return prepare(txn, status, { { "content-type", "text/plain" } }, refusals[status] .. "\n")
      end
      local written, query = txn:get_var("txn.uri"):match("^([^?]*)(.*)$")
      if target:sub(-2) == "/*" then
        -- Browsers read a backslash as a slash, and two of those begin another host.
        target = target:sub(1, -3) .. skip_prefix(written, source):gsub("\\", "%%5C")
      end
      local base, fragment = target:match("^([^#]*)(.*)$")
      if base == "" then base = "/" end
      if not base:find("?", 1, true) then base = base .. query end
      return prepare(txn, status, { { "location", base .. fragment } }, "")
    end
  end
end)

local function matches_origin(entry, origin)
  local scheme, suffix = entry:match("^(.-)%*(.*)$")
  if scheme == nil then return entry == origin end
  return starts_with(origin, scheme) and origin:sub(-#suffix) == suffix
    and origin:sub(#scheme + 1, -#suffix - 1):match("^[%w.-]+$") ~= nil
end

-- Returns the site's response headers, and true if they depend on the request's origin.
local function read_response_headers(txn)
  local headers, origin, varies = read_rows(txn, "response"), txn:get_var("txn.origin") or "", false
  for _, header in ipairs(headers) do
    if header[1] == "${originHeader}" and header[2] ~= "*" and header[2]:find("[,*]") then
      local list = header[2]
      header[2], varies = "", true
      for entry in list:gmatch("[^, ]+") do
        if matches_origin(entry, origin) then header[2] = origin end
      end
    end
  end
  return headers, varies
end

core.register_action("answer_preflight", { "http-req" }, function(txn)
  local headers = { { "vary", "Origin" } }
  for _, header in ipairs((read_response_headers(txn))) do
    if starts_with(header[1], "access-control-") and header[2] ~= "" then headers[#headers + 1] = header end
  end
  prepare(txn, 200, headers, "")
end)

local function write_question(txn, gate, identity)
  local lines = {
    "GET " .. gate[1] .. " HTTP/1.1",
    "host: " .. gate[2],
    "connection: close",
    hop_header .. ": " .. gate[3],
    "x-forwarded-method: " .. txn.sf:method(),
    "x-forwarded-proto: " .. txn:get_var("txn.scheme"),
    "x-forwarded-host: " .. txn.sf:req_fhdr("host"),
    "x-forwarded-port: " .. txn:get_var("txn.port"),
    "x-forwarded-uri: " .. (txn:get_var("txn.uri") or "/"),
    "x-forwarded-for: " .. txn:get_var("txn.client"),
    "x-real-ip: " .. txn:get_var("txn.client"),
  }
  for name, values in pairs(txn.http:req_get_headers()) do
    local folded = fold(name)
    local is_claim = reserved[folded] or starts_with(folded, "x-forwarded-")
      or starts_with(folded, "x-original-") or (name ~= "authorization" and is_listed(identity, folded))
    if not framing[name] and not is_claim then
      for index = 0, #values do lines[#lines + 1] = name .. ": " .. values[index] end
    end
  end
  return table.concat(lines, "\r\n") .. "\r\n\r\n"
end

-- Returns nil if the body is incomplete, or has more than this many bytes.
local function read_body(socket, found, bytes_max)
  if found["transfer-encoding"] == nil then
    local length = tonumber(found["content-length"] or "")
    return length and length > 0 and length <= bytes_max and socket:receive(length) or nil
  end
  local body = ""
  while true do
    local length = tonumber((socket:receive("*l") or ""):match("^%x+") or "", 16)
    if length == 0 then return body end
    local chunk = length and #body + length <= bytes_max and socket:receive(length + 2)
    if not chunk then return nil end
    body = body .. chunk:sub(1, length)
  end
end

-- Returns nil if the response was lost, and false if no task could be reached in time.
local function read_decision(socket)
  local status, headers, found, bytes
  repeat
    status = tonumber((socket:receive("*l") or ""):match("^HTTP/1%.%d (%d%d%d)") or "")
    if status == nil then return nil end
    headers, found, bytes = {}, {}, 0
    while true do
      local line = socket:receive("*l")
      if line == nil then return nil end
      local name, value = line:match("^([^:]+): *(.*)$")
      if name == nil then break end
      name, bytes = name:lower(), bytes + #line + 8
      found[name] = value
      if not framing[name] then headers[#headers + 1] = { name, value } end
    end
  until status >= 200
  local failure, hidden_status = (found[hop_header] or ""):match("|(.*)|(.*)$")
  if failure == "SH" then return nil end
  if failure ~= "-" then return false end
  status = tonumber(hidden_status) or status
  if status < 300 then return status, headers end
  return status, headers, read_body(socket, found, ${forwardAuthBytesMax} - bytes)
end

core.register_action("authenticate", { "http-req" }, function(txn)
  local gate, identity = read_rows(txn, "gate")[1], read_rows(txn, "identity")
  if gate == nil then return end
  local deadline = core.now().sec + ${forwardAuthMsMax / 1000}
  local status, headers, body
  -- Like any GET, a question whose response is lost is repeated once.
  for _ = 1, 2 do
    local seconds = deadline - core.now().sec
    if status ~= nil or seconds < 1 then break end
    local socket = core.tcp()
    socket:settimeout(seconds)
    if socket:connect(question_socket) and socket:send(write_question(txn, gate, identity)) then
      status, headers, body = read_decision(socket)
    end
    socket:close()
  end
  if not status then return end
  local user, cookies, kept = {}, {}, {}
  for _, header in ipairs(headers) do
    if is_listed(identity, fold(header[1])) then user[#user + 1] = header end
    if header[1] == "set-cookie" then cookies[#cookies + 1] = header[2] end
    if body or header[1] ~= "content-encoding" then kept[#kept + 1] = header end
  end
  if status >= 300 then return prepare(txn, status, kept, body or "") end
  txn:set_priv({ user = user, cookies = cookies })
  txn:unset_var("txn.answer")
end)

local function respond(txn, status, headers, body)
  local reply = txn:reply()
  reply:set_status(status)
  for _, header in ipairs(headers) do reply:add_header(header[1], header[2]) end
  reply:set_body(body)
  txn:done(reply)
end

core.register_action("respond", { "http-req" }, function(txn)
  respond(txn, table.unpack(txn:get_priv()))
end)

core.register_action("show_page", { "http-res" }, function(txn)
  local page = read_text(txn, "page")
  local type = starts_with(page, "{") and "application/json" or "text/html; charset=utf-8"
  respond(txn, 503, { { "content-type", type }, { "retry-after", "5" }, { "cache-control", "no-store" } }, page)
end)

-- HAProxy silently adds no header if its buffer is full.
local function add_headers(txn, direction, headers)
  local http, count = txn.http, txn.f[direction .. "_fhdr_cnt"]
  for _, header in ipairs(headers) do http[direction .. "_del_header"](http, header[1]) end
  for _, header in ipairs(headers) do
    if header[2] ~= "" then
      local before = count(txn.f, header[1])
      http[direction .. "_add_header"](http, header[1], header[2])
      if count(txn.f, header[1]) == before then return false end
    end
  end
  return true
end

core.register_action("edit_request", { "http-req" }, function(txn)
  local identity, prefix = read_rows(txn, "identity"), txn:get_var("txn.strip")
  if #identity > 0 then
    for name in pairs(txn.http:req_get_headers()) do
      if name ~= "authorization" and is_listed(identity, fold(name)) then txn.http:req_del_header(name) end
    end
  end
  local headers = (txn:get_priv() or {}).user or {}
  if prefix then
    local rest = skip_prefix(txn.sf:path(), prefix)
    txn.http:req_set_path(rest == "" and "/" or rest)
    headers[#headers + 1] = { "x-forwarded-prefix", prefix }
  end
  if add_headers(txn, "req", headers) and add_headers(txn, "req", read_rows(txn, "request")) then
    txn:unset_var("txn.unedited")
  end
end)

core.register_action("edit_response", { "http-res" }, function(txn)
  local headers, varies = read_response_headers(txn)
  if not add_headers(txn, "res", headers) then
    return respond(txn, 502, {}, "The response's headers leave no room for those of this site.\n")
  end
  if varies then txn.http:res_add_header("vary", "Origin") end
  -- An authentication service renews its session with these.
  for _, cookie in ipairs((txn:get_priv() or {}).cookies or {}) do
    txn.http:res_add_header("set-cookie", cookie)
  end
end)
`;
