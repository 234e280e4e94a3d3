/* A Redis module that does nothing. It registers itself as RedisModule_Init does. */
int RedisModule_OnLoad(void **ctx, void **argv, int argc) {
    int (*get_api)(const char *, void *) = ctx[0];
    void (*set_attribs)(void *, const char *, int, int);

    get_api("RedisModule_SetModuleAttribs", &set_attribs);
    set_attribs(ctx, "empty", 1, 1);
    return 0;
}
