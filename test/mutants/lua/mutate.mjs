// @ts-check
/** Generates the mutants of a Lua file. Each operator models a common programming mistake. */

import luaparse from 'luaparse'
import { createMutant } from '../mutant.mjs'

/** @typedef {import('../mutant.mjs').Mutant} Mutant */
/** @typedef {{ type: string, range: [number, number], [property: string]: any }} Node */
/** @typedef {{ mutant: Mutant, text: string }} LuaMutant a mutant and the full mutated source */
/** @typedef {{ start: number, end: number, replacement: string, operator: string }} Change */

/** Replacements for each comparison: the off-by-one variant and the negation. */
const COMPARISONS = /** @type {Record<string, string[]>} */ ({
  '<': ['<=', '>='],
  '<=': ['<', '>'],
  '>': ['>=', '<='],
  '>=': ['>', '<'],
  '==': ['~='],
  '~=': ['=='],
})
const SWAPPED = /** @type {Record<string, string>} */ ({
  '+': '-',
  '-': '+',
  '*': '/',
  '/': '*',
  and: 'or',
  or: 'and',
  min: 'max',
  max: 'min',
})

/**
 * @param {string} file relative to the project
 * @param {string} source
 * @returns {LuaMutant[]}
 */
export function generateMutants(file, source) {
  /** @type {Change[]} */
  const changes = []
  visit(/** @type {any} */ (luaparse.parse(source, { luaVersion: '5.1', ranges: true, comments: false })), source, changes)
  return changes.map((change) => ({
    mutant: createMutant(file, source, change),
    text: source.slice(0, change.start) + change.replacement + source.slice(change.end),
  }))
}

/**
 * @param {Node} node
 * @param {string} source
 * @param {Change[]} changes
 */
function visit(node, source, changes) {
  changes.push(...(OPERATORS[node.type]?.(node, source) ?? []))
  for (const value of Object.values(node)) {
    for (const child of Array.isArray(value) ? value : [value]) if (typeof child?.type === 'string') visit(child, source, changes)
  }
}

/** @type {Record<string, (node: Node, source: string) => Change[]>} */
const OPERATORS = {
  BinaryExpression(node, source) {
    const comparisons = COMPARISONS[node.operator]
    if (comparisons)
      return comparisons.map((replacement) => ({
        ...getOperatorRange(node, source),
        replacement,
        operator: 'EqualityOperator',
      }))
    const replacement = SWAPPED[node.operator]
    return replacement ? [{ ...getOperatorRange(node, source), replacement, operator: 'ArithmeticOperator' }] : []
  },
  LogicalExpression: (node, source) => [
    { ...getOperatorRange(node, source), replacement: /** @type {string} */ (SWAPPED[node.operator]), operator: 'LogicalOperator' },
  ],
  UnaryExpression: (node, source) =>
    node.operator === '#'
      ? []
      : [replaceNode(node, source.slice(...node.argument.range), node.operator === 'not' ? 'BooleanLiteral' : 'UnaryOperator')],
  BooleanLiteral: (node) => [replaceNode(node, String(!node.value), 'BooleanLiteral')],
  IfClause: ({ condition }) => ['true', 'false'].map((value) => replaceNode(condition, value, 'ConditionalExpression')),
  ElseifClause: ({ condition }) => ['true', 'false'].map((value) => replaceNode(condition, value, 'ConditionalExpression')),
  // Large numbers (durations) are divided by ten; small numbers are incremented.
  NumericLiteral: (node) => [replaceNode(node, String(node.value < 100 ? node.value + 1 : Math.floor(node.value / 10)), 'NumericLiteral')],
  MemberExpression({ base, identifier }) {
    const replacement = base.name === 'math' && SWAPPED[identifier.name]
    return replacement ? [replaceNode(identifier, replacement, 'MethodExpression')] : []
  },
  CallStatement: (node) => [replaceNode(node, '', 'StatementRemoval')],
  AssignmentStatement: (node) => [replaceNode(node, '', 'StatementRemoval')],
  ReturnStatement({ arguments: [first] }) {
    if (first === undefined || first.type === 'NilLiteral') return []
    if (first.type !== 'StringLiteral') return [replaceNode(first, 'nil', 'ReturnValue')]
    return [replaceNode(first, first.raw === "'0'" ? "'1'" : "'0'", 'ReturnValue')]
  },
}

/**
 * @param {Node} node
 * @param {string} replacement
 * @param {string} operator
 * @returns {Change}
 */
function replaceNode({ range: [start, end] }, replacement, operator) {
  return { start, end, replacement, operator }
}

/**
 * Returns the source range of a binary expression's operator.
 *
 * @param {Node} node
 * @param {string} source
 */
function getOperatorRange({ left, right, operator }, source) {
  // There may also be parentheses between the operands.
  const start = source.indexOf(operator, left.range[1])
  if (start < 0 || start >= right.range[0]) throw new Error(`no ${operator} after ${source.slice(...left.range)}`)
  return { start, end: start + operator.length }
}
