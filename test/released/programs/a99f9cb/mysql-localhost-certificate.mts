// Verifies the identity of a server at 127.0.0.1 whose certificate is for localhost.

import { createLocksmith } from 'halocksmith'

const locksmith = createLocksmith({ url: `${process.env.DATABASE_URL}&ssl-mode=VERIFY_IDENTITY&ssl-ca=${process.env.CA_FILE}` })
await locksmith.using('report', () => console.log('ok'))
await locksmith.close()
