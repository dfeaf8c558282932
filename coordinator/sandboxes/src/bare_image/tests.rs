use crate::fixtures::recipe;

#[test]
fn only_variables_and_the_usual_users_and_directories_add_nothing() {
    for (lines, adds_nothing) in [
        (&["ENV A=a", "USER root", "WORKDIR /"][..], true),
        (&["USER user", "WORKDIR /home/user"], true),
        (&["USER root", "WORKDIR /home/user"], false),
        (&["WORKDIR /w"], false),
        (&["USER app"], false),
        (&["RUN a"], false),
        (&["COPY a b"], false),
    ] {
        assert_eq!(recipe(lines).adds_nothing(), adds_nothing, "{lines:?}");
    }
}
