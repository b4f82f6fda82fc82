-- Defines `reply` for a greeting: sends a message to a channel, by which the caller checks that it receives messages. Fields: channel
-- Reply: 1 | 0 the user has no right to publish
  reply = type(redis.pcall('PUBLISH', string.sub(operation, 3), 'h')) == 'number' and '1' or '0'
