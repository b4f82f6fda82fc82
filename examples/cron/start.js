// Simulates a deployment with three instances.
import { fork } from 'node:child_process'

const instances = ['one', 'two', 'three'].map((name) => fork('instance.js', [name]))

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, () => instances.forEach((instance) => instance.kill(signal)))
}
