/*
 * A service may bundle its own instance of this module, which would break `instanceof`. The node checks for these symbols instead, because the
 * symbols are identical in every instance.
 */

/** Set on the prototype of every service class. */
export const SERVICE_CLASS: unique symbol = Symbol.for('p2p-core.service-class') as never
/** Set on the result of `defineService`. */
export const SERVICE_DEFINITION: unique symbol = Symbol.for('p2p-core.service-definition') as never
/** Set on a method marked with `serviceMethod`. Holds the method's options. */
export const SERVICE_METHOD: unique symbol = Symbol.for('p2p-core.service-method') as never
/** Set on an error whose message may be shown to the caller. */
export const SERVICE_ERROR: unique symbol = Symbol.for('p2p-core.service-error') as never
/** Key of the method that attaches the runtime to a service object. */
export const ATTACH: unique symbol = Symbol.for('p2p-core.attach') as never
/** The key in `globalThis` of the runtime that `p2p-core/script` exports. */
export const SCRIPT_RUNTIME: unique symbol = Symbol.for('p2p-core.script-runtime') as never
