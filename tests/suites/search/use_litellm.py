"""LiteLLM: completions through its cache `redis-semantic`."""

import os

from embedding import embed
from rounds import READER, WRITER, repeat, same

# Without this, the import downloads a list of prices.
os.environ["LITELLM_LOCAL_MODEL_COST_MAP"] = "True"

import litellm


class Words(litellm.CustomLLM):
    def embedding(self, input: list[str] | str, model_response: litellm.EmbeddingResponse, **_) -> litellm.EmbeddingResponse:
        texts = [input] if isinstance(input, str) else input
        model_response.data = [{"object": "embedding", "index": at, "embedding": embed(text)} for at, text in enumerate(texts)]
        return model_response


litellm.custom_provider_map = [{"provider": "words", "custom_handler": Words()}]
WRITING, READING = (
    litellm.Cache(type="redis-semantic", redis_url=url, similarity_threshold=0.8, redis_semantic_cache_embedding_model="words/any")
    for url in (WRITER, READER)
)


def ask(cache: litellm.Cache, seed: int, question: str, answer: str) -> str:
    """Returns `answer` unless the cache has one. Requests with different seeds share no answers."""
    litellm.cache = cache
    reply = litellm.completion("openai/any", [{"role": "user", "content": question}], seed=seed, mock_response=answer)
    return reply.choices[0].message.content


def semantic_cache(number: int) -> None:
    same(ask(WRITING, number, "What is the capital of France?", f"Paris {number}"), f"Paris {number}")
    for seed in (1, number):
        same(ask(READING, seed, "So what is the capital of France?", "not cached"), f"Paris {seed}")
    same(ask(READING, number, "How tall are giraffes?", "Five metres"), "Five metres")


repeat("LiteLLM: the semantic cache works", semantic_cache)
