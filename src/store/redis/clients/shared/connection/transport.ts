/** What `connection.ts` needs from a library. */

/** One connection of a library. It is used for one attempt to connect, and thrown away when that fails or the connection is lost. */
export interface Transport {
  /** Resolves when commands can be sent. */
  connect(): Promise<unknown>
  /** Sends a command. Rejects with the library's error. */
  send(args: readonly string[]): Promise<unknown>
  /** Writes a command at once, because the process ends. Commands that wait to be written are lost anyway. */
  writeOnExit?(args: readonly string[]): void
  subscribe(channels: string[]): Promise<unknown>
  unsubscribe(channels: string[]): Promise<unknown>
  /** On a node of a Cluster: the same as `subscribe`, for one sharded channel. */
  subscribeSharded?(channel: string): Promise<unknown>
  unsubscribeSharded?(channel: string): Promise<unknown>
  /** Sets whether the socket keeps the process alive. It does not until this is called, which may be before it is open. */
  keepProcessAlive(active: boolean): void
  /** Ends the connection, even if it is not open yet. May be called again. */
  destroy(): void
}

/** What a wire reports while it is open. */
export interface TransportEvents {
  onMessage(channel: string, payload: string): void
  onConnectionLost(error: unknown): void
  /** The server has ended the subscription to a sharded channel, because it does not have the slot any more. */
  onChannelMoved(channel: string): void
}
