"""The libraries' tests that fail, by suite. docs/reference/search.md describes the differences."""

# These pass on Redis Stack 7.4 and must fail here. Each has a part of its failure's message, so
# that another cause is noticed.
INTENDED_FAILURES = {
    "redisvl": {
        # FT.HYBRID works although the reported version is 7.4.
        "test_hybrid_search_not_available_in_server": "DID NOT RAISE",
    },
    "redis-py": {
        # The default scorer is BM25STD, and only words count.
        "test_scores": "assert 3.0 == 0.875",
        "test_scorer": "assert 1.0 == 0.229",
        "test_aggregations_add_scores": "'1' != '0.2'",
        # FT.PROFILE has the query's tree instead of Redis's iterators.
        "test_profile_limited": "IndexError",
        "test_profile_query_params": "IndexError",
        # SCORE_FIELD is refused, and the test then drops the index.
        "test_index_definition": "Unknown Index name",
        # The other messages give their reason.
        "test_expire": "`TEMPORARY` is not supported",
        "test_phonetic_matcher": "`PHONETIC` is not supported",
        "test_synupdate": "`EXPANDER` is not supported",
        "test_search_commands_in_pipeline": "cannot be used in the transaction that creates",
    },
}

# These may fail, as long as they also fail on Redis Stack. A name covers all its parameters.
SHARED_FAILURES = {
    "langgraph": {
        # They need a real model.
        "test_create_agent_with_middleware_cache_hit",
        "test_notebook_scenario_diverse_prompts",
        "test_similar_prompts_different_entities_tight_threshold",
        # It expects REDIS_URL to be unset, and another exception for an unknown host.
        "test_from_conn_string_errors",
        # It expects a log message from the client's deserializer.
        "test_deserialization_error_recovery",
    },
    "redisvl": {
        # They need a real embedding model.
        "test_async_drop_documents",
        "test_cache_index_overwrite",
        "test_check_acheck_consistency",
        "test_drop_documents",
        "test_no_key_collision_on_identical_prompts",
        "test_routes_different_distance_thresholds_get_two",
        "test_semantic_add_and_get_relevant",
        # They need a reranking model, and no server.
        "test_async_rank_cross_encoder",
        "test_async_rank_documents",
        "test_bad_input",
        "test_rank_documents",
        "test_rank_documents_cross_encoder",
        "test_rank_documents_cross_encoder_custom_model",
        "test_rank_scores_align_with_reranked_docs",
        "test_rerank_empty",
        # They expect FT.INFO to be outside @read, and FT._LIST to be in @admin.
        "test_create_index_false_works_under_a_read_write_acl",
        "test_exists_under_acl_without_admin_commands",
        # A word after `~` is not stemmed, so `lung` misses `lungs` and two documents tie.
        "test_hybrid_query_word_weights",
    },
}
