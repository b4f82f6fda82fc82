-- Defines `opcode`, and sets `max_reply_bytes` for the current `operation`, from which it removes the optional prefix "<bytes ". In place
-- of a larger cached result or listing, the operation replies with its size: see pipeline/transfer-limiter.ts. The default is 4 MiB.
  local opcode = string.sub(operation, 1, 1)
  max_reply_bytes = 4194304
  if opcode == '<' then
    local space = string.find(operation, ' ', 1, true)
    max_reply_bytes, operation = tonumber(string.sub(operation, 2, space - 1)), string.sub(operation, space + 1)
    opcode = string.sub(operation, 1, 1)
  end
