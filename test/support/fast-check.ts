import fc from 'fast-check'

// A fixed seed makes a property test pass or fail the same way in every run. Set P2P_TEST_SEED to try other inputs.
fc.configureGlobal({ seed: Number(process.env['P2P_TEST_SEED'] ?? 1) })

export { fc }
