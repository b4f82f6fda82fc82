import { expect, test } from 'vitest'
import { markWanted, unmarked } from '../../../../src/store/redis/wanted-outcome.js'

/** The suffix of a claim's info that tells the scripts of all versions that the claim accepts a cached result. */

test.each([
  ['["h",1]', '["h",1,null,null,"once"]'],
  ['["h",1,"shop"]', '["h",1,"shop",null,"once"]'],
  ['["h",1,null,{"job":"import"}]', '["h",1,null,{"job":"import"},"once"]'],
  ['', ' ["once"]'],
  ['anything', 'anything ["once"]'],
  ['[1,2,3,4,5]', '[1,2,3,4,5] ["once"]'],
])('encodes %s as %s and decodes it back', (info, marked) => {
  expect(markWanted(info)).toBe(marked)
  expect(markWanted(marked)).toBe(marked)
  expect(unmarked(marked)).toBe(info)
  expect(unmarked(info)).toBe(info)
})
