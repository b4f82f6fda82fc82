// A stand-in for your migration tool. It records the applied migrations in a JSON file.
import { readFile, writeFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'

const MIGRATIONS = ['create-users-table', 'add-address-column']

export async function migrate(instance) {
  const applied = JSON.parse(await readFile('database.json', 'utf8').catch(() => '[]'))
  const pending = MIGRATIONS.filter((migration) => !applied.includes(migration))
  if (pending.length === 0) console.log(`${instance}: nothing to migrate`)
  for (const migration of pending) {
    console.log(`${instance}: applying ${migration}`)
    await delay(500)
    applied.push(migration)
    await writeFile('database.json', JSON.stringify(applied))
  }
}
