"""Writes reference-odds.json: the odds of a trial's comparison, as SciPy and hmmlearn compute them.

Run it after changing the model: pip install scipy hmmlearn && python3 reference-odds.py [SEED [COUNT]]
"""

import json
import sys

import numpy as np
from hmmlearn import _hmmc
from scipy.linalg import expm
from scipy.stats import binom, fisher_exact

SHARE = np.array([0.0005, 0.003, 0.01, 0.025, 0.05, 0.1, 0.2, 0.35, 0.55, 0.8, 0.95, 0.995])
USUAL = np.array([0.6, 0.12, 0.08, 0.05, 0.03, 0.02, 0.02, 0.02, 0.01, 0.01, 0.01, 0.03])
RISE = np.array([0, 0.03, 0.03, 0.04, 0.05, 0.12, 0.1, 0.08, 0.08, 0.06, 0.06, 0.35])
N = len(SHARE)
SLOT_S = 5
# The states of each level: calm, in a burst, and just risen.
CALM, BURST, RISEN = (slice(k * N, (k + 1) * N) for k in range(3))


def transitions(seconds):
    up = np.triu(np.tile(RISE, (N, 1)), 1) / 86_400
    down = np.tril(np.tile(USUAL, (N, 1)), -1) / 3_600
    rates = np.zeros((3 * N, 3 * N))
    rates[CALM, BURST] = np.eye(N) / 900
    rates[BURST, CALM] = np.eye(N) / 15
    for source in (CALM, BURST):
        rates[source, CALM] += down
        rates[source, RISEN] += up

    matrix = expm((rates - np.diag(rates.sum(axis=1))) * seconds)
    matrix[RISEN] = matrix[CALM]
    return matrix


def forward(start, slots):
    """Returns the log-likelihood, and the last posterior."""
    fits = np.array([binom.pmf(failures, requests, SHARE) for failures, requests in slots])
    in_burst = (fits[:, -1:] + np.stack([fits[:, k:].mean(axis=1) for k in range(N)], axis=1)) / 2
    just_risen = (fits + np.stack([fits[:, : k + 1].mean(axis=1) for k in range(N)], axis=1)) / 2
    total, lattice = _hmmc.forward_log(start, transitions(SLOT_S), np.log(np.hstack([fits, in_burst, just_risen])))
    return total, np.exp(lattice[-1] - total)


def odds(before, after):
    _, belief = forward(np.concatenate([USUAL, np.zeros(2 * N)]) @ transitions(SLOT_S), before)
    ratio = SHARE / (1 - SHARE)
    worsens = (ratio >= 4 * ratio[:, None]) * (SHARE >= 0.05) * RISE
    worsened = np.concatenate([(belief[CALM] + belief[RISEN]) @ worsens, belief[BURST] @ worsens, np.zeros(N)])

    # Three slots pass without requests around the change.
    gap = transitions(4 * SLOT_S)
    return np.exp(forward(worsened @ gap, after)[0] - forward(belief @ gap, after)[0])


def draw(random):
    def slots(shares):
        requests = 1 + random.binomial(19, volume, len(shares))
        return np.stack([random.binomial(requests, shares), requests], axis=1)

    volume = random.uniform(0, 0.7) ** 2
    usual = random.choice([0, 0, 0.01, 0.05])
    shares = np.full(random.integers(4, 25), random.choice([0.125, 0.3, 0.6, 1]), dtype=float)
    shares[: random.choice([0, 0, 0, 1, 3])] = usual
    before = slots(np.full(random.integers(3, 40), usual))
    after = slots(shares)

    table = [[failures, requests - failures] for failures, requests in (after.sum(axis=0), before.sum(axis=0))]
    words = lambda counts: " ".join(f"{failures}/{requests}" for failures, requests in counts)
    return {
        "before": words(before),
        "after": words(after),
        "odds": float(f"{odds(before, after):.4g}"),
        "fisher": float(f"{fisher_exact(table, alternative='greater').pvalue:.4g}"),
    }


seed, count = (int(each) for each in (sys.argv[1:] + ["1", "40"][len(sys.argv) - 1 :]))
generator = np.random.default_rng(seed)
with open(__file__.replace(".py", ".json"), "w") as file:
    file.write(json.dumps([draw(generator) for _ in range(count)], indent=2) + "\n")
