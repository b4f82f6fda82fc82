-- Defines `opcode`, and removes the optional prefix "<bytes " from `operation`. The prefix sets `reply_budget`: how many bytes of cached
-- results and listings the rest of the call may return. One that does not fit is replaced by its size: see pipeline/transfer-limiter.ts.
-- Also removes the optional prefix "+", with which the call updates the list of held locks: see includes/grace-list.
  local opcode = string.sub(operation, 1, 1)
  if opcode == '<' then
    local space = string.find(operation, ' ', 1, true)
    reply_budget, operation = tonumber(string.sub(operation, 2, space - 1)), string.sub(operation, space + 1)
    opcode = string.sub(operation, 1, 1)
  end
  if opcode == '+' then
    listed, operation = {}, string.sub(operation, 2)
    opcode = string.sub(operation, 1, 1)
  end
