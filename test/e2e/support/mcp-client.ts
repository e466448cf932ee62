import { registerHooks } from 'node:module'

// The client's dependencies also have the export condition "source", and Node.js strips no types in node_modules.
registerHooks({
  resolve: (specifier, context, next) =>
    next(specifier, specifier.startsWith('eventsource') ? { ...context, conditions: ['node', 'import'] } : context),
})
export const { Client } = await import('@modelcontextprotocol/client')
export const { StdioClientTransport } = await import('@modelcontextprotocol/client/stdio')
