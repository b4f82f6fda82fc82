// @ts-check

/** Matches the text of a test file that mocks or resets modules, by itself or through a shared module. It needs Vitest's module runner. */
export const MOCKS_MODULES = /\.(mock|doMock|resetModules)\(|virtual-suite\.js/
