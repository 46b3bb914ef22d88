"""A stand-in for an embedding model: texts are near each other if they share words."""

import math
import random
import re

DIMENSIONS = 256
# Each word sets several dimensions, so two words almost never have the same vector.
DIMENSIONS_PER_WORD = 4


def embed(text: str, dimensions: int = DIMENSIONS) -> list[float]:
    """A vector of length 1. Case, punctuation and the order of the words do not count."""
    vector = [0.0] * dimensions
    for word in re.findall(r"\w+", text.lower()) or [""]:
        generator = random.Random(word)
        for _ in range(DIMENSIONS_PER_WORD):
            vector[int(generator.random() * dimensions)] += 1
    length = math.hypot(*vector)
    return [value / length for value in vector]
