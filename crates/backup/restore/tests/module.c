/* The smallest module: it only gives its name. A context begins with the function that finds all others. */
int RedisModule_OnLoad(void *context) {
    int (*find)(const char *, void *) = *(int (**)(const char *, void *))context;
    void (*name)(void *, const char *, int, int);
    find("RedisModule_SetModuleAttribs", &name);
    name(context, "tiny", 1, 1);
    return 0;
}
