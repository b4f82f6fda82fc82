-- Defines `reply` for a heartbeat: publishes a message with which the client verifies its subscription. Fields: channel
-- Reply: 1 | 0 the user lacks permission to publish
    local is_published = type(redis.pcall('PUBLISH', string.sub(operation, 3), 'h')) == 'number'
    reply = is_published and REPLY_DONE or REPLY_NOTHING
