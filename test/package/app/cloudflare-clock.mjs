// Lets a Worker step the wall clock. Import it before halocksmith, which captures `Date.now`.

const { now } = Date
let offsetMs = 0
Date.now = () => now() + offsetMs

export function stepWallClock(stepMs) {
  offsetMs += stepMs
}
