/* The project's own lint rules, which .oxlintrc.json loads. Both forbid an array that only serves to fit several steps into one statement. */
import type { RuleTester } from 'oxlint/plugins-dev'

type Rule = Parameters<RuleTester['run']>[1]

const SEARCH_METHODS = new Set(['find', 'filter', 'some', 'every'])

/** Forbids `const [a, b] = [x, y]`. */
const noTupleDeclaration: Rule = {
  create: (context) => ({
    VariableDeclarator(node) {
      const value = node.init?.type === 'TSAsExpression' ? node.init.expression : node.init
      if (node.id.type !== 'ArrayPattern' || value?.type !== 'ArrayExpression') return
      if (value.elements.some((element) => element?.type === 'SpreadElement')) return

      context.report({ node, message: 'Declare each variable in its own statement.' })
    },
  }),
}

/** Forbids `[value].find(test)`. */
const noSingleElementSearch: Rule = {
  create: (context) => ({
    MemberExpression(node) {
      const { object, property } = node
      if (property.type !== 'Identifier' || !SEARCH_METHODS.has(property.name)) return
      if (object.type !== 'ArrayExpression' || object.elements.length !== 1) return
      if (object.elements[0]?.type === 'SpreadElement') return

      context.report({ node, message: 'Test the value with a condition instead of searching an array of one element.' })
    },
  }),
}

export default {
  meta: { name: 'p2p' },
  rules: { 'no-tuple-declaration': noTupleDeclaration, 'no-single-element-search': noSingleElementSearch },
}
